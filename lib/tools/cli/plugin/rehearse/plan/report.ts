// The result of a rehearsal.

import type { StartObstacle } from '../../../../../base/core/rehearsal.ts'
import type { RehearsedWorkload } from './workloads.ts'

/** One image of a workload on one node. */
export interface StartFinding {
  readonly workload: RehearsedWorkload
  readonly image: string
  readonly node: string
  readonly obstacle: StartObstacle
}

export interface WorkloadResult extends Pick<RehearsedWorkload, 'namespace' | 'kind' | 'name'> {
  /** `unschedulable` means that no node is eligible, whatever the registry's state. */
  readonly outcome: 'starts' | 'unschedulable' | StartObstacle['outcome']
  readonly eligibleNodes: number
  /** Failures come first. */
  readonly problems: readonly (StartObstacle & {
    readonly image: string
    readonly nodes: readonly string[]
  })[]
}

/** The number of workloads with each outcome. */
export type OutcomeCounts = Readonly<Record<'starts' | StartObstacle['outcome'], number>>

export interface RehearsalReport extends OutcomeCounts {
  readonly nodes: number
  readonly workloads: readonly WorkloadResult[]
  /** Only with `--read-data`. */
  readonly data?: {
    readonly blobs: number
    readonly sizeBytes: number
    readonly corrupt: readonly { readonly digest: string; readonly nodes: readonly string[] }[]
  }
}

/** The code of a node that has not been rehearsed. */
export const unrehearsedCode = 'node-unavailable'

/** The codes of a node on which Starling does not run: its pod is missing, or its DaemonSet excludes the node. */
export const podlessCodes = { missing: 'no-mirror', excluded: 'excluded' } as const

/** The worst comes first. */
export const obstacleOutcomes = ['fails', 'unknown', 'unchecked'] as const

export function countOutcomes(outcomes: readonly WorkloadResult['outcome'][]): OutcomeCounts {
  const count = (wanted: string) => outcomes.filter((outcome) => outcome === wanted).length
  return {
    starts: count('starts'),
    fails: count('fails'),
    unknown: count('unknown'),
    unchecked: count('unchecked'),
  }
}

/** @param eligible the nodes of each workload */
export function reportOf(
  eligible: ReadonlyMap<RehearsedWorkload, readonly string[]>,
  findings: readonly StartFinding[],
): RehearsalReport {
  const byWorkload = Map.groupBy(findings, ({ workload }) => workload)
  const workloads = Array.from(eligible, ([workload, nodes]): WorkloadResult => {
    const groups = Map.groupBy(
      byWorkload.get(workload) ?? [],
      ({ image, obstacle: { outcome, code, reason, fix } }) =>
        JSON.stringify([obstacleOutcomes.indexOf(outcome), image, code, reason, fix]),
    )
    const problems = [...groups]
      .sort(([a], [b]) => a.localeCompare(b))
      .flatMap(([, same]) =>
        same
          .slice(0, 1)
          .map(({ image, obstacle }) => ({ ...obstacle, image, nodes: same.map(({ node }) => node).sort() })),
      )
    const { namespace, kind, name } = workload
    return {
      namespace,
      kind,
      name,
      outcome: problems[0]?.outcome ?? (nodes.length > 0 ? 'starts' : 'unschedulable'),
      eligibleNodes: nodes.length,
      problems,
    }
  })
  const nodes = new Set([...eligible.values()].flat()).size
  return { ...countOutcomes(workloads.map(({ outcome }) => outcome)), nodes, workloads }
}
