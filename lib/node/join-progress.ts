import type { RegistrySummary } from '../base/core/cluster.ts'
import { isReachable } from '../base/core/peer.ts'
import type { Clock } from '../base/core/ports.ts'
import type { PeerNetwork } from '../mirror/wiring/peer-network-parts.ts'

/** For this long after starting, a node waits for a complete catalog and for a peer that is not new itself. */
const strictMs = 5_000
/** Afterwards this share of the inventories is enough, because a large cluster always has nodes that are starting or broken. */
const sufficientShare = 0.9

export interface JoinState {
  readonly uptimeMs: number
  /** The reachable peers. `registries` is undefined until the peer's list has been fetched. */
  readonly peers: readonly { readonly uptimeMs: number; readonly registries: readonly string[] | undefined }[]
  readonly catalog: readonly Pick<RegistrySummary, 'registry' | 'origins'>[]
}

/** Returns why a new node cannot find its peers' images yet, or undefined once it can. */
export function joinPendingReason({ uptimeMs, peers, catalog }: JoinState): string | undefined {
  if (peers.length === 0) return 'no peer has been found'
  const isStrict = uptimeMs < strictMs
  // Nodes that an autoscaler adds together may find each other before they find the rest of the cluster.
  if (isStrict && peers.every((peer) => peer.uptimeMs < uptimeMs + strictMs))
    return 'only new peers have been found'
  const share = isStrict ? 1 : sufficientShare
  const lists = peers.map(({ registries }) => registries).filter((list) => list !== undefined)
  if (lists.length < share * peers.length) return "the peers' registry lists are still loading"
  // Every node publishes an inventory for each registry that it mirrors, even an empty one. `origins` includes this node.
  const loading = catalog.find(
    ({ registry, origins }) => origins - 1 < share * lists.filter((list) => list.includes(registry)).length,
  )
  return loading && `the catalog of ${loading.registry} is still loading`
}

/** @param startedMs the monotonic time at which the network started */
export function joinStateOf(
  { membership, catalog }: PeerNetwork,
  clock: Clock,
  startedMs: number,
): JoinState {
  const peers = membership
    .members()
    .filter(({ self, state }) => !self && isReachable(state))
    .map(({ record }) => ({
      uptimeMs: clock.wallMs() - (record.startedMs ?? 0),
      registries: membership.registriesOf(record.peerId),
    }))
  return { uptimeMs: clock.monotonicMs() - startedMs, peers, catalog: catalog.summaries() }
}
