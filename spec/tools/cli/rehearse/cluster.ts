import type { PullQuery, RehearsedPull } from '../../../../lib/base/core/rehearsal.ts'
import type { RehearsalReport } from '../../../../lib/tools/cli/plugin/rehearse/plan/report.ts'
import type { RehearsedWorkload } from '../../../../lib/tools/cli/plugin/rehearse/plan/workloads.ts'
import {
  type RehearsalOptions,
  type RehearsedCluster,
  rehearse,
} from '../../../../lib/tools/cli/plugin/rehearse/rehearsal.ts'

/** A workload with one image, which is named after it. */
export function workload(
  name: string,
  pullPolicy = 'Always',
  more: Partial<RehearsedWorkload> = {},
): RehearsedWorkload {
  return {
    namespace: 'shop',
    kind: 'Deployment',
    name,
    images: [{ image: `r.test/${name}:1`, pullPolicy }],
    pullSecrets: ['pull'],
    serviceAccountUid: 'account',
    placement: {},
    runsOn: [],
    isStarling: false,
    ...more,
  }
}

export const nodesNamed = (...names: string[]) => names.map((name) => ({ metadata: { name } }))

/** By default, the cluster has one node, and its kubelet has the defaults of Kubernetes 1.35. */
export function rehearseIn(
  cluster: Partial<RehearsedCluster> & Pick<RehearsedCluster, 'workloads' | 'query'>,
  options: Partial<RehearsalOptions> = {},
) {
  return rehearse(
    {
      nodes: nodesNamed('one'),
      hasSecret: () => true,
      secretUid: async () => 'current',
      kubeletPolicy: async () => ({ name: 'NeverVerifyPreloadedImages', allowlist: [] }),
      read: () => Promise.reject(new Error('unexpected read')),
      ...cluster,
    },
    {
      registries: undefined,
      readsData: false,
      selectsNodes: false,
      signal: undefined,
      progress() {},
      ...options,
    },
  )
}

export const refused = {
  obstacle: { outcome: 'fails', code: 'private', reason: 'it is private', fix: 'run it' },
} as const

export const responding =
  (
    report: (pull: PullQuery, node: string) => RehearsedPull,
    hasBootEntry = false,
  ): RehearsedCluster['query'] =>
  async (node, pulls) => ({ reports: pulls.map((pull) => report(pull, node)), hasBootEntry })

export const resultsOf = ({ workloads }: RehearsalReport) =>
  workloads.map(({ outcome, problems }) =>
    [outcome, ...problems.map(({ code, nodes }) => `${code}@${nodes}`)].join(' '),
  )
