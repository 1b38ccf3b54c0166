import { limitStages } from '../rate-limit.ts'
import { choice, flag, list, number, object, optional, text, time } from './shape.ts'

/** From the worst to the best known. */
export const upstreamStates = ['down', 'rate-limited', 'containerd-only', 'stalled', 'up', 'unknown'] as const

const fields = {
  registry: text,
  /**
   * `rate-limited`: the registry limits Starling's anonymous requests. `containerd-only`: it responds to containerd, but not to Starling.
   * `stalled`: pulls wait for it, and no request has failed yet. `unknown`: there was no recent request.
   */
  state: choice(...upstreamStates),
  /** With `rate-limited`: the step of a pull that is limited. */
  limitStage: optional(choice(...limitStages)),
  /** When the state was first observed. Absent if it is unknown. */
  since: optional(time),
  /** The error of the last failed request, unless the state is `stalled`, `up` or `unknown`. */
  reason: optional(text),
  /** With `down`: containerd has failed there too, so Starling's own proxy is not the cause. */
  failsForContainerd: optional(flag),
  /** With `down`: Starling connects directly, so it may only lack containerd's proxy. */
  mayNeedProxy: optional(flag),
  /** The pulls that the cluster has served because the registry failed, or while it was down. A node counts from the start of the last outage or rate limit. */
  servedPulls: number,
  /** The private images among them, whose pull secrets were not checked. */
  servedPrivatePulls: number,
  /** The images that neither the registry nor the cluster has served recently. */
  failingPulls: list(text),
  /** The images whose pulls get no response or no data from it. Absent if there is none. */
  waitingPulls: optional(list(text)),
}

export const upstream = object(fields, 'Upstream')

export const clusterUpstream = object(
  {
    ...fields,
    /** The nodes that report `state`, which is the worst of any node. */
    nodes: list(text),
    /** The number of nodes for which the registry is up. */
    upNodes: number,
  },
  'ClusterUpstream',
)
