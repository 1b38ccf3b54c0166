// The node's part of `kubectl starling repair`. Everything but the carriers loads with the first request.

import type { AdminActions } from '../../base/core/ops-view.ts'
import type { Service } from '../../base/core/ports.ts'
import type { RepairActions } from '../../base/core/repair.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { Carriers } from './carriers.ts'
import type { RepairJobs, RepairJobsOptions } from './jobs.ts'

const actions: readonly (keyof RepairActions)[] = [
  'repair-survey',
  'repair-start',
  'repair-wait',
  'repair-end',
]

export interface NodeRepair extends Service {
  readonly carriers: Carriers
  readonly admin: AdminActions<`repair-${string}`>
}

export function createNodeRepair(options: Omit<RepairJobsOptions, 'carriers'>): NodeRepair {
  let loading: Promise<RepairJobs> | undefined
  function load(): Promise<RepairJobs> {
    loading ??= import('./jobs.ts').then(({ RepairJobs }) => new RepairJobs({ ...options, carriers }))
    return loading
  }
  const carriers = new Carriers(hostPlatform(), () => void load().then((jobs) => jobs.removeLeftovers()))
  return {
    carriers,
    admin: Object.fromEntries(
      actions.map((action) => [action, async (body: unknown) => (await load()).handle(action, body)]),
    ),
    async start() {},
    stop: async () => (await loading)?.stop(),
  }
}
