import type { KeyObject } from 'node:crypto'
import { LRUCache } from 'lru-cache'
import type { Changed } from '../../base/core/changes.ts'
import type { MirrorSet } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import { createLru } from '../../base/core/lru.ts'
import type { BroadcastBus, PeerRpc } from '../../base/core/messaging.ts'
import { type PeerId, publicKeyFromPeerId, publicKeyObject, shortIdOf } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics, Rng } from '../../base/core/ports.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import { ThrottledLog } from '../../base/system/throttled-log.ts'
import type { EpochStore } from './epoch.ts'
import { AnnouncementPace } from './replica/announcement-pace.ts'
import type { TagPair } from './replica/elements.ts'
import { type ElementsByText, LocalInventory } from './replica/local-inventory.ts'
import type { OriginEntry } from './replica/origin-table.ts'
import { createReplicaState, type ReplicaState } from './replica/replica-state.ts'
import type { CatalogTimers } from './timers.ts'

export interface CatalogOptions {
  readonly peerId: PeerId
  /** This node's Ed25519 identity key, which signs its inventories. */
  readonly privateKey: KeyObject
  readonly bus: BroadcastBus
  readonly rpc: PeerRpc
  readonly clock: Clock
  readonly rng: Rng
  readonly logger: Logger
  readonly metrics: Metrics
  /**
   * Returns the candidates for a comparison: live members that may mirror the registry. `isCatchingUp` means that more
   * comparisons will follow shortly.
   */
  readonly partners: (registry: string, isCatchingUp: boolean) => readonly PeerId[]
  readonly isAttested: (peerId: PeerId) => boolean
  readonly filter: OfferFilter
  /** Whether a local blob is corrupt and must not be offered. */
  readonly isWithheld?: (digest: Digest) => boolean
  readonly flights?: {
    /** Whether this node is taking part in a shared download. */
    hasRoles(): boolean
    /** Whether another holder in this zone would make no difference to a pull. */
    hasEnoughHolders(registry: string, digest: Digest): boolean
  }
  /** The directory of the epoch file. */
  readonly dataDir: string
  /** The file that caches peers' inventories across restarts. If undefined, they are not persisted. */
  readonly memoryPath?: string
  readonly mirrors: MirrorSet
  /** Default: a file in `dataDir`. */
  readonly epochs?: EpochStore
  /** Defaults to the Node.js timers. */
  readonly timers?: CatalogTimers
}

/** The catalog state of one mirrored registry. */
export interface MirroredRegistry {
  readonly name: string
  readonly state: ReplicaState
  /** Elements whose offer may have changed since the last announcement. */
  readonly pending: ElementsByText
  /** The names that were lost with an origin whose inventory has been dropped. Peers never receive them. */
  readonly lostWith: LRUCache<PeerId, readonly TagPair[]>
  /** Incremented on every change that is visible to lookups. */
  version: number
  /** Set when the registry is no longer mirrored, to stop its pending work. */
  closed: boolean
}

const maxKeys = 4096
/** For each registry. The names of the origins that were dropped first give way. */
const maxLostNames = 4096

/** State shared by the components of the catalog service. */
export class CatalogContext {
  readonly options: CatalogOptions
  readonly timers: CatalogTimers
  readonly logger: Logger
  /** Rate-limited: remote input must not fill the log. */
  readonly warnings: ThrottledLog
  readonly local: LocalInventory
  /** One rate limiter covers all registries, because their messages compete for the same CPU. */
  readonly pace = new AnnouncementPace()
  readonly registries = new Map<string, MirroredRegistry>()
  readonly changeListeners = new Set<(registry: string, repositories: Changed) => void>()
  stopped = false
  /** The registries that each member mirrors, if known. */
  readonly registriesOf = new Map<PeerId, readonly string[]>()
  readonly #members = new Map<PeerId, 'live' | 'down'>()
  readonly #byShortId = new Map<string, PeerId>()
  readonly #keys = createLru<PeerId, KeyObject>(maxKeys)

  constructor(options: CatalogOptions, timers: CatalogTimers) {
    this.options = options
    this.timers = timers
    this.logger = options.logger.child({ part: 'catalog' })
    this.warnings = new ThrottledLog(this.logger, options.clock)
    this.local = new LocalInventory(options.filter, options.isWithheld)
  }

  open(name: string): MirroredRegistry {
    const seed = Math.floor(this.options.rng.next() * 2 ** 32)
    const mirrored: MirroredRegistry = {
      name,
      state: createReplicaState(name, this.options.peerId, seed),
      pending: this.local.all(),
      lostWith: new LRUCache({ maxSize: maxLostNames, sizeCalculation: ({ length }) => length + 1 }),
      version: 0,
      closed: false,
    }
    this.registries.set(name, mirrored)
    return mirrored
  }

  /** The state of a member whose inventories are kept; undefined for all others. */
  memberState(peerId: PeerId): 'live' | 'down' | undefined {
    return this.#members.get(peerId)
  }

  memberCount(): number {
    return this.#members.size
  }

  /** Whether a member mirrors a registry, or its registries are not known yet. */
  mayMirror(peerId: PeerId, registry: string): boolean {
    return this.registriesOf.get(peerId)?.includes(registry) ?? true
  }

  memberByShortId(shortId: string): PeerId | undefined {
    return this.#byShortId.get(shortId)
  }

  setMember(peerId: PeerId, state: 'live' | 'down' | undefined): void {
    const shortId = shortIdOf(publicKeyFromPeerId(peerId))
    if (state === undefined) {
      this.#members.delete(peerId)
      this.registriesOf.delete(peerId)
      this.#byShortId.delete(shortId)
    } else {
      this.#members.set(peerId, state)
      this.#byShortId.set(shortId, peerId)
    }
  }

  /**
   * Returns a member's entry in a registry, creating it if needed. Returns undefined unless the peer is an attested
   * member.
   */
  entryOf(mirrored: MirroredRegistry, peerId: PeerId): OriginEntry | undefined {
    const state = this.#members.get(peerId)
    if (state === undefined || !this.options.isAttested(peerId)) return undefined
    const { origins } = mirrored.state
    const known = origins.get(peerId)
    if (known !== undefined) return known
    const added = origins.add(peerId)
    if (added !== undefined) origins.setLive(added, state === 'live')
    return added
  }

  keyOf(peerId: PeerId): KeyObject {
    const key = this.#keys.get(peerId) ?? publicKeyObject(publicKeyFromPeerId(peerId))
    this.#keys.set(peerId, key)
    return key
  }

  /** Notifies listeners that lookup results for a registry may have changed. */
  changed(mirrored: MirroredRegistry): void {
    mirrored.version += 1
    const repositories = mirrored.state.changes.take()
    for (const listener of this.changeListeners) listener(mirrored.name, repositories)
  }

  isOver(mirrored: MirroredRegistry): boolean {
    return this.stopped || mirrored.closed
  }

  /** Picks a peer at random. */
  pick(peers: readonly PeerId[]): PeerId | undefined {
    return peers[Math.floor(this.options.rng.next() * peers.length)]
  }

  /** Returns a uniformly random duration in the range. */
  between(minMs: number, maxMs: number): number {
    return minMs + this.options.rng.next() * (maxMs - minMs)
  }
}
