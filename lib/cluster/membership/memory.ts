import type { AttestationRegistry } from '../../base/core/messaging.ts'
import type { Endpoint } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { RecordWithProof } from './machine/exchange.ts'
import type { MembershipMachine } from './machine/machine.ts'
import type { SignedRecord } from './machine/record.ts'
import {
  decodeSnapshot,
  encodeSnapshot,
  type MembershipSnapshot,
  maxSnapshotMembers,
  maxSnapshotSizeBytes,
} from './machine/snapshot.ts'

const saveIntervalMs = 30_000
/** Maximum number of saved members used as additional bootstrap addresses. */
const maxRemembered = 64

export type SnapshotFile = StateFile<MembershipSnapshot>

/** Creates the accessor for the membership snapshot on disk. */
export function snapshotFile(path: string, log: Logger): SnapshotFile {
  const codec = { encode: encodeSnapshot, decode: decodeSnapshot }
  return new StateFile(path, { what: 'members', maxSizeBytes: maxSnapshotSizeBytes, ...codec }, log)
}

export interface MemoryParts {
  readonly file: SnapshotFile
  readonly machine: MembershipMachine
  readonly attestations: AttestationRegistry
  readonly rng: Rng
  readonly self: PeerId
  readonly snapshot: MembershipSnapshot | undefined
  /** Validates a saved record. Returns undefined if it is rejected. */
  readonly admit: (received: RecordWithProof) => SignedRecord | undefined
}

/** Persists this node's sequence and incarnation, and the records of its peers. */
export class MembershipMemory {
  readonly #parts: MemoryParts
  #remembered: (readonly Endpoint[])[] | undefined
  #sequence = 0
  #isDirty = false
  #savedMs = Number.NEGATIVE_INFINITY

  constructor(parts: MemoryParts) {
    this.#parts = parts
  }

  /** Marks the snapshot as needing to be saved. */
  changed(sequence: number): void {
    this.#sequence = sequence
    this.#isDirty = true
  }

  tick(nowMs: number): void {
    if (!this.#isDirty || nowMs - this.#savedMs < saveIntervalMs) return
    this.#savedMs = nowMs
    void this.save()
  }

  save(): Promise<void> {
    this.#isDirty = false
    const { file, machine, self } = this.#parts
    const incarnation = machine.get(self)?.incarnation ?? 0
    const snapshot = { sequence: this.#sequence, incarnation, members: this.#known() }
    return file.save(() => snapshot)
  }

  /** Returns the addresses of a sample of saved members whose attestations are still valid. */
  remembered(): readonly (readonly Endpoint[])[] {
    this.#remembered ??= this.#draw().flatMap((received) => {
      const signed = this.#parts.admit(received)
      return signed === undefined || signed.record.peerId === this.#parts.self ? [] : [signed.record.p2p]
    })
    return this.#remembered
  }

  #draw(): RecordWithProof[] {
    const all = [...(this.#parts.snapshot?.members ?? [])]
    const drawn: RecordWithProof[] = []
    while (all.length > 0 && drawn.length < maxRemembered)
      drawn.push(...all.splice(Math.floor(this.#parts.rng.next() * all.length), 1))
    return drawn
  }

  /** Returns the members to save. If this run has found none yet, the previous snapshot's members are kept. */
  #known(): RecordWithProof[] {
    const { machine, attestations, self, snapshot } = this.#parts
    const known: RecordWithProof[] = []
    for (const { signed, state } of machine.members()) {
      if (known.length >= maxSnapshotMembers) break
      const { peerId } = signed.record
      const attestation = peerId === self || state === 'left' ? undefined : attestations.get(peerId)
      if (attestation !== undefined) known.push({ record: signed.bytes, attestation: attestation.bytes })
    }
    return known.length > 0 ? known : [...(snapshot?.members ?? [])]
  }
}
