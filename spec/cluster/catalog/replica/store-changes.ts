import assert from 'node:assert/strict'
import type { StoreBlob, StoreChange, StoreImage } from '../../../../lib/base/core/content-store.ts'
import { type Digest, digestFromBytes } from '../../../../lib/base/core/digest.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import type { TagPair } from '../../../../lib/cluster/catalog/replica/elements.ts'
import { LocalInventory } from '../../../../lib/cluster/catalog/replica/local-inventory.ts'
import { takeOwnChanges } from '../../../../lib/cluster/catalog/replica/own-changes.ts'
import { replace } from '../../../../lib/cluster/catalog/replica/replace.ts'
import { createReplicaState } from '../../../../lib/cluster/catalog/replica/replica-state.ts'
import { digestOf, makeIdentity } from './support.ts'

export function blob(name: string, children?: readonly string[], sources: readonly string[] = []): StoreBlob {
  return { digest: digestOf(name), sizeBytes: 10, sources, children: children?.map(digestOf) }
}

export function image(name: string, target: string, namespace = 'k8s.io'): StoreImage {
  return { namespace, name, target: digestOf(target) }
}

/** The changes that a node would announce for one registry. */
export interface InventoryChange {
  readonly registry: string
  readonly addedDigests: readonly Digest[]
  readonly removedDigests: readonly Digest[]
  readonly addedTags: readonly TagPair[]
  readonly removedTags: readonly TagPair[]
}

const hosts = ['docker.io', 'myhost', 'registry.example.com', 'r.example']
const mirrored = [
  ...hosts,
  ...hosts.map((host) => `${host}:5000`),
  'r.example:6000',
  'elsewhere.example:5000',
]

/** The inventory of a store, and the node's announcements of it, made after each change. */
export class AnnouncedStore extends LocalInventory {
  readonly #registries = mirrored.map((registry) => ({
    state: createReplicaState(registry, makeIdentity('self').peerId, 1),
    pending: this.all(),
  }))

  constructor(filter = new OfferFilter(), isWithheld?: (digest: Digest) => boolean) {
    super(filter, isWithheld)
  }

  /** Applies a change or re-evaluates a blob, and returns the resulting announcements. */
  announce(change: StoreChange | Digest): InventoryChange[] {
    const touched = typeof change === 'string' ? this.reconsider(change) : this.apply(change)
    return this.#registries.flatMap(({ state, pending }) => {
      for (const [text, element] of touched) pending.set(text, element)
      const bounds = { messageBytes: Number.POSITIVE_INFINITY, maxMessages: 1 }
      const { change: next } = takeOwnChanges(state, this, pending, bounds)
      assert.equal(pending.size, 0)
      const own = state.origins.self
      const digests = (packed: Uint8Array) =>
        Array.from({ length: packed.length / 32 }, (_, at) =>
          digestFromBytes(packed.subarray(32 * at, 32 * at + 32)),
        )
      const told = {
        registry: state.registry,
        addedDigests: digests(next.addDigests),
        removedDigests: digests(next.removeDigests),
        addedTags: next.addTags,
        removedTags: Array.from({ length: next.removeTags.length / 32 }, (_, at) =>
          state.tags.pair(state.tags.table.find(next.removeTags, 32 * at)),
        ),
      }
      const { length } = Object.values(told).slice(1).flat()
      if (length === 0) return []
      const signature = new Uint8Array(64)
      replace(state, own, { base: own.sets, change: next }, (setHash, count) => ({
        epoch: 1,
        sequence: 1,
        setHash,
        count,
        signature,
      }))
      return [told]
    })
  }

  /** Number of announced digests for a registry. */
  digestCount(registry: string): number {
    return this.#registries.find(({ state }) => state.registry === registry)!.state.origins.self.sets.digests
      .length
  }
}

/** Returns the announcement for the only registry that a change affects. */
export function only(parts: readonly InventoryChange[]): InventoryChange {
  assert.equal(parts.length, 1)
  return parts[0]!
}
