import type { CatalogService } from '../../lib/base/core/cluster.ts'
import type { BroadcastValidation } from '../../lib/base/core/messaging.ts'
import type { PeerId } from '../../lib/base/core/peer-id.ts'
import type { Identity } from '../cluster/catalog/replica/support.ts'

/** Delivers a message to a node. Returns undefined if the node is not running or has not joined. */
export type Hearer = (
  node: SimCatalog,
  registry: string,
  from: PeerId,
  message: Uint8Array,
) => BroadcastValidation | undefined

type Answer = (from: PeerId, frame: Uint8Array) => AsyncIterable<Uint8Array> | Iterable<Uint8Array>

/** One run of a node, from start to stop. */
export interface Life {
  readonly catalog: CatalogService
  readonly topics: Set<string>
  listener: (registry: string, from: PeerId, message: Uint8Array) => BroadcastValidation
  answer: Answer | undefined
  /** For I6: the newest checkpoint of each origin that this run has reported to peers. */
  readonly shown: Map<string, readonly [number, number]>
}

/** A simulated catalog node: its persistent state and its current run. */
export interface SimCatalog {
  readonly name: string
  readonly identity: Identity
  /** Persisted across restarts. */
  epoch: number
  life: Life | undefined
}
