import type { Digest } from './digest.ts'

/** Complete bodies up to this size are verified before their first byte is sent. */
export const maxBufferedSizeBytes = 4 * 2 ** 20
/** This much of a larger body is withheld until the digest matches. */
export const heldTailSizeBytes = 64 * 2 ** 10

/** A temporary file that receives a layer before containerd requests it. It is plain data, which all threads share. */
export interface Spool {
  readonly digest: Digest
  readonly sizeBytes: number
  /** The file holds the blob from this offset. Containerd has the bytes before it. */
  readonly start: number
  /** Valid until the spool is dropped. */
  readonly path: string
  readonly cells: SharedArrayBuffer
}

/**
 * `stopped`: the sources have failed, and another transfer may continue. `slow`: the disk has delayed the transfer.
 * `failed`: it is full. `corrupt`: the data must not be used. `complete`: all data has arrived, but not in one verified pass.
 */
const phases = ['writing', 'stopped', 'slow', 'failed', 'corrupt', 'complete', 'verified'] as const
export type SpoolPhase = (typeof phases)[number]

const cell = { changes: 0, length: 1, phase: 2, dropped: 3, attached: 4, heartbeats: 5 } as const

export function createSpool(parts: Omit<Spool, 'cells'>): Spool {
  return {
    ...parts,
    cells: new SharedArrayBuffer(Object.keys(cell).length * BigInt64Array.BYTES_PER_ELEMENT),
  }
}

/** A spool's current state, as any thread sees and changes it. */
export class SpoolState {
  readonly spool: Spool
  readonly #cells: BigInt64Array

  constructor(spool: Spool) {
    this.spool = spool
    this.#cells = new BigInt64Array(spool.cells)
  }

  /** The blob's offset after the last byte in the file. */
  get end(): number {
    return this.spool.start + this.#get('length')
  }

  set end(offset: number) {
    this.#set('length', offset - this.spool.start)
  }

  get phase(): SpoolPhase {
    return phases[this.#get('phase')] ?? 'corrupt'
  }

  set phase(phase: SpoolPhase) {
    this.#set('phase', phases.indexOf(phase))
  }

  /** Whether a request of containerd is reading the spool, and so holds a download slot. */
  get isAttached(): boolean {
    return this.#get('attached') === 1
  }

  set isAttached(isAttached: boolean) {
    this.#set('attached', Number(isAttached))
  }

  /** The writer counts these while neither its thread nor the disk hangs. */
  get heartbeats(): number {
    return this.#get('heartbeats')
  }

  set heartbeats(count: number) {
    Atomics.store(this.#cells, cell.heartbeats, BigInt(count))
  }

  get isDropped(): boolean {
    return this.#get('dropped') === 1
  }

  get isGrowing(): boolean {
    return this.phase === 'writing' && !this.isDropped
  }

  get isComplete(): boolean {
    return this.phase === 'complete' || this.phase === 'verified'
  }

  /** Stops the writer. Readers that have opened the file can still read its data. */
  drop(): void {
    this.#set('dropped', 1)
  }

  /**
   * The end of the data that containerd may receive, by the rules of a direct transfer.
   * @param mayBuffer a small blob is withheld until it is complete
   */
  releasedEnd(mayBuffer: boolean): number {
    const { sizeBytes, start } = this.spool
    if (this.isComplete) return sizeBytes
    const isWithheld = this.phase === 'corrupt' || (mayBuffer && sizeBytes <= maxBufferedSizeBytes)
    return isWithheld ? start : Math.min(this.end, sizeBytes - heldTailSizeBytes)
  }

  /** Returns a function that waits, up to a timeout, until any thread has changed the state since this call. */
  nextChange(): (timeoutMs: number) => Promise<unknown> {
    const seen = Atomics.load(this.#cells, cell.changes)
    return async (timeoutMs) => Atomics.waitAsync(this.#cells, cell.changes, seen, timeoutMs).value
  }

  #get(name: keyof typeof cell): number {
    return Number(Atomics.load(this.#cells, cell[name]))
  }

  #set(name: keyof typeof cell, value: number): void {
    Atomics.store(this.#cells, cell[name], BigInt(value))
    Atomics.add(this.#cells, cell.changes, 1n)
    Atomics.notify(this.#cells, cell.changes)
  }
}
