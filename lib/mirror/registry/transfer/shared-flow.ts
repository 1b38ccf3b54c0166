import type { RateCell } from './plan/rate-limit.ts'
import type { FlowState } from './plan/transfer-limiter.ts'

/** Peers are hashed into this many cells. Peers that collide share a per-peer limit. */
const cells = 1024
/** The length of an array that `cellOf` indexes. */
export const cellCount = 1 + cells

/** Shared memory in which all threads count the uploads or downloads of a node. */
export interface SharedFlowMemory {
  /** Token bucket times in microseconds: the total, followed by one per cell. */
  readonly charged: SharedArrayBuffer
  /** Request counts for each thread: the total, followed by one per cell. */
  readonly counts: SharedArrayBuffer
}

export function createFlowMemory(threads: number): SharedFlowMemory {
  return {
    charged: new SharedArrayBuffer((1 + cells) * BigInt64Array.BYTES_PER_ELEMENT),
    counts: new SharedArrayBuffer(threads * (1 + cells) * Int32Array.BYTES_PER_ELEMENT),
  }
}

/**
 * One thread's view of the shared counters. Each thread writes only its own counts, so its replacement can clear them
 * after a crash.
 */
export class SharedFlow implements FlowState {
  readonly #charged: BigInt64Array
  readonly #counts: Int32Array
  readonly #own: number
  readonly #threads: number

  constructor(memory: SharedFlowMemory, thread: number) {
    this.#charged = new BigInt64Array(memory.charged)
    this.#counts = new Int32Array(memory.counts)
    this.#threads = this.#counts.length / (1 + cells)
    this.#own = thread * (1 + cells)
    this.#counts.fill(0, this.#own, this.#own + 1 + cells)
  }

  count(peer: string, change: 1 | 0 | -1): { total: number; ofPeer: number } {
    const cell = cellOf(peer)
    Atomics.add(this.#counts, this.#own, change)
    Atomics.add(this.#counts, this.#own + cell, change)
    return { total: this.#sum(0), ofPeer: this.#sum(cell) }
  }

  peersWith(peer: string): number {
    const cellsInUse = new Set([cellOf(peer)])
    // Plain reads are much faster than atomic ones, and the result is only an estimate.
    for (let index = 0; index < this.#counts.length; index++)
      if (this.#counts[index] !== 0 && index % (1 + cells) !== 0) cellsInUse.add(index % (1 + cells))
    return cellsInUse.size
  }

  charged(peer?: string): RateCell {
    const index = peer === undefined ? 0 : cellOf(peer)
    return {
      read: () => Number(Atomics.load(this.#charged, index)) / 1000,
      replace: (before, after) => {
        const expected = microseconds(before)
        return Atomics.compareExchange(this.#charged, index, expected, microseconds(after)) === expected
      },
    }
  }

  #sum(cell: number): number {
    let sum = 0
    for (let thread = 0; thread < this.#threads; thread++) {
      sum += Atomics.load(this.#counts, thread * (1 + cells) + cell)
    }
    return sum
  }
}

function microseconds(milliseconds: number): bigint {
  return BigInt(Math.round(milliseconds * 1000))
}

/** FNV-1a of the name, as the number of a cell. */
export function cellOf(peer: string): number {
  let hash = 0x811c9dc5
  for (let index = 0; index < peer.length; index++) {
    hash = Math.imul(hash ^ peer.charCodeAt(index), 0x01000193)
  }
  return 1 + ((hash >>> 0) % cells)
}
