import { type ClusterState, stateHash } from '../trust/cluster-state.ts'
import { revisionOf, viewOf } from '../trust/cluster-view.ts'
import { isClosed, revokedNames } from '../trust/revocation-list.ts'
import type { WatchChange } from './api.ts'

/** Data derived from the cluster state. It is cached because thousands of nodes wait for the same response. */
export type PublishedView = Omit<WatchChange, 'peers'>

const views = new WeakMap<ClusterState, PublishedView>()
const hashes = new WeakMap<ClusterState, string>()

/** Returns the view that nodes receive for this state, with its revision. */
export function publishedView(state: ClusterState): PublishedView {
  return views.getOrInsertComputed(state, () => {
    const view = viewOf(state)
    return { view, revision: revisionOf(view), revoked: revokedNames(view.revocations.filter(isClosed)) }
  })
}

/** Memoized `stateHash`. */
export function hashOf(state: ClusterState): string {
  return hashes.getOrInsertComputed(state, () => stateHash(state))
}
