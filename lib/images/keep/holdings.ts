// The inputs of a keeper's decisions on space.

import type { DiskUsage } from '../../base/core/disk-space.ts'
import type { KeeperOptions } from './keeper-options.ts'
import { budgetsOf, marginMs } from './plan/policy.ts'
import type { Space } from './plan/space.ts'
import { type SizedCopy, type Standing, unknownStanding } from './plan/value.ts'

export function spaceOf(
  { local, policy, clock }: KeeperOptions,
  disk: DiskUsage | undefined,
  isUseKnown: boolean,
): Space {
  return {
    ...local.owners(clock.wallMs()),
    disk,
    isUseKnown,
    budgetBytes: budgetsOf(policy(), disk?.sizeBytes, Infinity),
    maxCopies: policy().maxCopies,
    limits: policy().diskLimits,
    marginMs: marginMs(policy()),
  }
}

/** @param standings by `keptName` */
export function holdingsOf(
  { local, isPulled }: KeeperOptions,
  standings: ReadonlyMap<string, Standing>,
): SizedCopy[] {
  return Array.from(local.contents(), ({ name, copy, blobs }) => ({
    copy,
    blobs,
    isPulled: isPulled?.(copy) === true,
    ...(standings.get(name) ?? unknownStanding),
  }))
}
