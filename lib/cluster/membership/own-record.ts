import { getFips, type KeyObject } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { memberFeatures } from '../../base/core/peer.ts'
import { hashRegistries, type SignedRecord, signRecord } from './machine/record.ts'
import type { ChangeableFacts, OwnFacts } from './options.ts'

/** This node's member record. Every change increases its sequence number. */
export class OwnRecord {
  #facts: OwnFacts
  readonly #privateKey: KeyObject
  #registries: readonly string[]
  #sequence: number

  constructor(facts: OwnFacts, privateKey: KeyObject, registries: readonly string[], sequence: number) {
    this.#facts = facts
    this.#privateKey = privateKey
    this.#registries = [...registries].sort()
    this.#sequence = Math.floor(sequence)
  }

  get sequence(): number {
    return this.#sequence
  }

  /** The mirrored registries, sorted by name. */
  get registries(): readonly string[] {
    return this.#registries
  }

  /** Returns whether the list changed, in which case the sequence is incremented. */
  setRegistries(registries: readonly string[]): boolean {
    const sorted = [...registries].sort()
    if (sorted.join('\n') === this.#registries.join('\n')) return false
    this.#registries = sorted
    this.#sequence++
    return true
  }

  /** Returns whether a field changed, in which case the sequence is incremented. */
  setFacts(change: ChangeableFacts): boolean {
    const next = { ...this.#facts, ...change }
    if (isDeepStrictEqual(next, this.#facts)) return false
    this.#facts = next
    this.#sequence++
    return true
  }

  /** Ensures that the next record supersedes one with this sequence number. */
  raiseSequenceAbove(sequence: number): void {
    this.#sequence = Math.max(this.#sequence, sequence) + 1
  }

  /** @throws StarlingError FRAME_TOO_LARGE */
  sign(): SignedRecord {
    const record = {
      ...this.#facts,
      sequence: this.#sequence,
      // Paired datagrams need X25519, which FIPS mode lacks. Peers then sign their datagrams.
      features: getFips() ? 0 : memberFeatures.pairedDatagrams,
      registriesCount: this.#registries.length,
      registriesHash: hashRegistries(this.#registries),
    }
    return signRecord(record, this.#privateKey)
  }
}
