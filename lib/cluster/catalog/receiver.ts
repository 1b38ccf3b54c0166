import { ignoreErrors } from '../../base/core/errors.ts'
import type { BroadcastValidation } from '../../base/core/messaging.ts'
import { type PeerId, peerIdFromPublicKey } from '../../base/core/peer-id.ts'
import type { CatalogContext, MirroredRegistry } from './context.ts'
import type { CatalogPublisher } from './publisher.ts'
import { type ApplyOutcome, applyDelta } from './replica/apply-delta.ts'
import { compareAge, sameBytes, verifyCheckpoint } from './replica/checkpoint.ts'
import { type Delta, decodeDelta, maxDeltaSizeBytes } from './replica/delta.ts'
import type { SyncSchedule } from './sync-schedule.ts'

/** The result of processing a broadcast message. Used as the metric label `outcome`. */
export type MessageOutcome =
  | ApplyOutcome
  | 'too-large'
  | 'malformed'
  | 'reserved'
  | 'wrong-topic'
  | 'not-mirrored'
  | 'unknown-origin'
  | 'forged'
  | 'own'

/** `reject` penalizes the forwarding peer, so it is reserved for messages that a correct node would never forward. */
const validations: Readonly<Partial<Record<MessageOutcome, BroadcastValidation>>> = {
  'too-large': 'reject',
  malformed: 'reject',
  'wrong-topic': 'reject',
  forged: 'reject',
  reserved: 'ignore',
  'not-mirrored': 'ignore',
  'unknown-origin': 'ignore',
  // A relay altered the delta or its origin is faulty. Either way, it should not be forwarded.
  'wrong-set-hash': 'ignore',
}

/** Validates and applies broadcast messages, and schedules a repair when it detects a gap. */
export class CatalogReceiver {
  readonly #context: CatalogContext
  readonly #publisher: CatalogPublisher
  readonly #syncSchedule: SyncSchedule

  constructor(context: CatalogContext, publisher: CatalogPublisher, syncSchedule: SyncSchedule) {
    this.#context = context
    this.#publisher = publisher
    this.#syncSchedule = syncSchedule
  }

  receive(registry: string, from: PeerId, message: Uint8Array): BroadcastValidation {
    const outcome = this.#process(registry, from, message)
    this.#context.options.metrics.count('starling_catalog_messages_total', { outcome })
    const validation = validations[outcome] ?? 'accept'
    if (validation === 'accept') this.#context.pace.heard(this.#context.options.clock.monotonicMs())
    if (validation === 'reject' || outcome === 'wrong-set-hash' || outcome === 'conflict') {
      this.#context.warnings.warn(outcome, 'discarded an invalid catalog message', () => ({
        registry,
        from,
        outcome,
      }))
    }
    return validation
  }

  #process(registry: string, from: PeerId, message: Uint8Array): MessageOutcome {
    if (message.length > maxDeltaSizeBytes) return 'too-large'
    const mirrored = this.#context.registries.get(registry)
    if (mirrored === undefined) return 'not-mirrored'
    const delta = ignoreErrors(() => decodeDelta(message)) ?? 'malformed'
    if (typeof delta === 'string') return delta
    if (delta.registry !== registry) return 'wrong-topic'
    const origin = peerIdFromPublicKey(delta.origin)
    const own = origin === this.#context.options.peerId
    if (!own && this.#context.entryOf(mirrored, origin) === undefined) return 'unknown-origin'
    if (!verifyCheckpoint(registry, delta.checkpoint, this.#context.keyOf(origin))) return 'forged'
    return own ? this.#processOwn(mirrored, delta) : this.#apply(mirrored, origin, delta, from)
  }

  #processOwn(mirrored: MirroredRegistry, delta: Delta): MessageOutcome {
    const known = mirrored.state.origins.self.checkpoint
    const age = known === undefined ? 1 : compareAge(delta.checkpoint, known)
    if (age > 0 || (age === 0 && !sameBytes(delta.checkpoint.setHash, known!.setHash)))
      this.#publisher.raiseEpoch(mirrored, delta.checkpoint)
    return 'own'
  }

  #apply(mirrored: MirroredRegistry, origin: PeerId, delta: Delta, from: PeerId): MessageOutcome {
    const entry = this.#context.entryOf(mirrored, origin)
    if (entry === undefined) return 'unknown-origin'
    const isFirst = entry.checkpoint === undefined
    const outcome = applyDelta(mirrored.state, entry, delta.checkpoint, delta.change)
    // An empty first inventory changes no element, but a new node waits until it has counted that origin.
    if (outcome === 'applied' || (outcome === 'adopted' && isFirst)) this.#context.changed(mirrored)
    if (outcome === 'gap' || outcome === 'wrong-set-hash') {
      entry.heard = delta.checkpoint
      this.#syncSchedule.behind(mirrored, from)
    }
    return outcome
  }
}
