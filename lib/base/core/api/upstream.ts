import { choice, flag, list, number, object, optional, text, time } from './shape.ts'

/** From the worst to the best known. The order is on the wire. */
export const upstreamStates = ['down', 'containerd-only', 'up', 'unknown'] as const

const fields = {
  registry: text,
  /** `containerd-only`: the registry responds to containerd, but not to Starling. `unknown`: there was no recent request. */
  state: choice(...upstreamStates),
  /** When the state was first observed. Absent if it is unknown. */
  since: optional(time),
  /** The error of the last failed request, unless the state is `up` or `unknown`. */
  reason: optional(text),
  /** With `down`: containerd has failed there too, so Starling's own proxy is not the cause. */
  failsForContainerd: optional(flag),
  /** With `down`: Starling connects directly, so it may only lack containerd's proxy. */
  mayNeedProxy: optional(flag),
  /** The pulls that the cluster has served because the registry failed, or while it was down. A node counts from the start of the last outage. */
  servedPulls: number,
  /** The private images among them, whose pull secrets were not checked. */
  servedPrivatePulls: number,
  /** The images that neither the registry nor the cluster has served recently. */
  failingPulls: list(text),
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
