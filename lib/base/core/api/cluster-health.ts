import { podName, problemParts, severities } from '../problems.ts'
import { memberState, prefetchStates } from './enums.ts'
import { choice, flag, list, nullable, number, object, optional, text, time } from './shape.ts'
import { clusterUpstream } from './upstream.ts'

const totals = {
  /** When counting began. Restarts do not reset the totals. */
  since: time,
  /** Registry traffic saved: the bytes that pulls received from peers, also through a prefetch. */
  savedBytes: number,
  /** Bytes that pulls, kept copies, repairs and speed measurements received from registries. */
  registryBytes: number,
  /** Bytes that pulls received from the node's own store. */
  localBytes: number,
  /** Bytes served to peers, including data that no pull used. */
  uploadedBytes: number,
}

export const nodeHealth = object(
  {
    name: text,
    /** Empty, like the version, for a missing node that this node has never seen. */
    peerId: text,
    self: flag,
    version: text,
    zone: text,
    state: memberState,
    /** `unknown`: the node did not report. `left`: it is gone, and no longer expected. */
    health: choice('healthy', 'warning', 'error', 'unknown', 'left'),
    /** Why the health is unknown. */
    unknownReason: optional(choice('down', 'no-response')),
    /** For a node that is down: its peers' observation, and the next step. */
    symptom: optional(text),
    /** The same in separate fields. */
    finding: optional(object({ summary: text, cause: text, fix: text })),
    /** For the first four nodes that are down: up to 100 of their pods. Absent unless Starling may list pods. */
    pods: optional(list(podName)),
    /** Identifies the chart values that the node has loaded. Absent without the chart. */
    configRevision: optional(text),
    /** The space of its kept copies. Absent without `keep` and `keepUsed`. */
    kept: optional(object({ usedBytes: number, budgetBytes: number })),
    /** The state of each of its prefetches. Absent without `prefetch.enabled`. */
    prefetches: optional(list(choice(...prefetchStates))),
    /** Present if the node sees its failing pulls. See the same field of its status. */
    seesFailures: optional(flag),
    /** One entry per code, errors first. */
    problems: list(
      object({
        /** A newer node may report a code that this version does not define. */
        code: text,
        severity: choice(...severities),
        /** The number of occurrences. */
        count: number,
        /** Describes the first occurrence, unless all are omitted. */
        message: text,
        fix: text,
        ...problemParts,
        /** The other occurrences. */
        further: optional(list(object({ message: text, fix: text, ...problemParts }))),
        /** The number of occurrences that the report of an unresponsive node does not describe, or that exceed 32. */
        omitted: optional(number),
      }),
    ),
    /** The number of further codes, which did not fit into the node's report. */
    omittedCodes: optional(number),
    /** Null if the node did not report. */
    traffic: nullable(object({ ...totals, uploadBytesPerSecond: number })),
  },
  'NodeHealth',
)

export const clusterHealth = object(
  {
    /** The first of these values that any node has. At best `unknown` until this node has joined, and `warning` with `lostImages`. */
    health: choice('error', 'unknown', 'warning', 'healthy'),
    /** The number of nodes with each health. */
    counts: object({ healthy: number, warning: number, error: number, unknown: number, left: number }),
    /** The sum over the nodes that reported. It omits the traffic of removed nodes. */
    traffic: object(totals),
    /** The health of each registry in use, the worst first. */
    upstreams: list(clusterUpstream),
    /** The number of images whose last holders are absent. Absent if there is none. */
    lostImages: optional(number),
    /** The nodes that need attention come first. */
    nodes: list(nodeHealth),
  },
  'ClusterHealth',
)
