import { type Digest, digestToBytes } from '../../../base/core/digest.ts'

/** The size of each ring. It exceeds the data that containerd has received but not yet written, in steps of 1 MiB. */
const defaultRingBytes = 3 * 2 ** 20
/** More rings than containerd's default download slots. Further blobs are served from their files. */
const defaultRings = 4

/** The word offsets in a ring's header. */
const word = { state: 0, owner: 1, opened: 2, base: 3, reserved: 4, end: 5, size: 6, digest: 7 } as const
const digestWords = 4
const headWords = word.digest + digestWords

const signalCount = 256
const signalOf = (digest: Digest): number => Number.parseInt(digest.slice(-2), 16)

const state = { free: 0n, taken: 1n, open: 2n, whole: 3n } as const

/** The ring buffers and their headers, shared by all threads. */
export interface RecentBytesMemory {
  readonly heads: SharedArrayBuffer
  readonly rings: SharedArrayBuffer
  /** Counters on which readers wait for a write. A digest selects one, and digests may share one. */
  readonly signals: SharedArrayBuffer
}

/** Reserves address space. Pages become resident only when they are written. */
export function createRecentBytesMemory(
  rings = defaultRings,
  ringBytes = defaultRingBytes,
): RecentBytesMemory {
  return {
    heads: new SharedArrayBuffer(rings * headWords * BigInt64Array.BYTES_PER_ELEMENT),
    rings: new SharedArrayBuffer(rings * ringBytes),
    signals: new SharedArrayBuffer(signalCount * Int32Array.BYTES_PER_ELEMENT),
  }
}

/** The number of blobs written so far, or undefined while a ring is in use. */
export function passedBodies({ heads }: RecentBytesMemory): number | undefined {
  const words = new BigInt64Array(heads)
  let count = 0
  for (let ring = 0; ring < words.length; ring += headWords) {
    const held = Atomics.load(words, ring + word.state)
    if (held === state.open || held === state.taken) return undefined
    count += Number(Atomics.load(words, ring + word.opened))
  }
  return count
}

/** A snapshot of one blob's ring. */
export interface RecentBytesView {
  readonly sizeBytes: number
  /** Whether the writer is still active. */
  readonly open: boolean
  /** The ring holds the offsets from `floor` up to, but excluding, `end`. */
  readonly floor: number
  readonly end: number
  /** Returns the number of bytes copied, or 0 if they have been overwritten. */
  read(target: Uint8Array, offset: number): number
}

/**
 * Keeps the latest data of each followed download in a ring buffer, so that children need not wait for containerd to
 * write it. Writers never block: a reader that falls behind uses the file.
 */
export class RecentBytes {
  readonly #heads: BigInt64Array
  readonly #signals: Int32Array
  readonly #bytes: Uint8Array
  readonly #ringBytes: number
  readonly #count: number
  readonly #thread: bigint

  /** Frees the buffers that a crashed thread with this number had open. */
  constructor({ heads, rings, signals }: RecentBytesMemory, thread: number) {
    this.#heads = new BigInt64Array(heads)
    this.#signals = new Int32Array(signals)
    this.#bytes = new Uint8Array(rings)
    this.#count = this.#heads.length / headWords
    this.#ringBytes = this.#bytes.length / this.#count
    this.#thread = BigInt(thread)
    for (let ring = 0; ring < this.#count; ring++) {
      const held = this.#get(ring, word.state)
      const isOwn = this.#get(ring, word.owner) === this.#thread
      if (isOwn && (held === state.open || held === state.taken)) this.#set(ring, word.state, state.free)
    }
  }

  /** Starts writing a blob. Returns undefined if no ring is free or the blob already has a writer. */
  open(digest: Digest, start: number, sizeBytes: number): RecentBytesWriter | undefined {
    const words = digestWordsOf(digest)
    if (this.#find(words)?.open === true) return undefined
    const ring = this.#take()
    if (ring === undefined) return undefined
    const opened = this.#get(ring, word.opened) + 1n
    for (const [index, value] of words.entries()) this.#set(ring, word.digest + index, value)
    this.#set(ring, word.opened, opened)
    for (const name of ['base', 'reserved', 'end'] as const) this.#set(ring, word[name], BigInt(start))
    this.#set(ring, word.size, BigInt(sizeBytes))
    this.#set(ring, word.state, state.open)
    let end = start
    const wakeReaders = (): void => {
      Atomics.add(this.#signals, signalOf(digest), 1)
      Atomics.notify(this.#signals, signalOf(digest))
    }
    return {
      write: (chunk) => {
        for (let taken = 0; taken < chunk.length;) {
          const at = end % this.#ringBytes
          const part = chunk.subarray(taken, taken + this.#ringBytes - at)
          // Invalidate the range first, so that readers detect a concurrent overwrite.
          this.#set(ring, word.reserved, BigInt(end + part.length))
          copyBytes(part, this.#bytes, ring * this.#ringBytes + at)
          end += part.length
          taken += part.length
          this.#set(ring, word.end, BigInt(end))
        }
        wakeReaders()
      },
      close: (verified) => {
        this.#set(ring, word.state, verified ? state.whole : state.free)
        wakeReaders()
      },
    }
  }

  /** Returns a function that waits, up to a timeout, until any thread has written to this blob since this call. */
  nextChange(digest: Digest): (timeoutMs: number) => Promise<unknown> {
    const seen = Atomics.load(this.#signals, signalOf(digest))
    return async (timeoutMs) => Atomics.waitAsync(this.#signals, signalOf(digest), seen, timeoutMs).value
  }

  /** Returns a function that looks up the blob's recent bytes. The digest is parsed only once. */
  finder(digest: Digest): () => RecentBytesView | undefined {
    const words = digestWordsOf(digest)
    return () => this.#find(words)
  }

  #find(words: readonly bigint[]): RecentBytesView | undefined {
    for (let ring = 0; ring < this.#count; ring++) {
      const held = this.#get(ring, word.state)
      if (held !== state.open && held !== state.whole) continue
      const opened = this.#get(ring, word.opened)
      if (!words.every((value, index) => this.#get(ring, word.digest + index) === value)) continue
      const view = {
        sizeBytes: Number(this.#get(ring, word.size)),
        open: held === state.open,
        floor: this.#floor(ring),
        end: Number(this.#get(ring, word.end)),
        read: (target: Uint8Array, offset: number) => this.#read(ring, opened, target, offset),
      }
      if (this.#get(ring, word.opened) === opened) return view
    }
    return undefined
  }

  #read(ring: number, opened: bigint, target: Uint8Array, offset: number): number {
    const count = Math.min(target.length, Number(this.#get(ring, word.end)) - offset)
    if (count <= 0 || offset < this.#floor(ring)) return 0
    for (let copied = 0; copied < count;) {
      const at = (offset + copied) % this.#ringBytes
      const length = Math.min(count - copied, this.#ringBytes - at)
      const from = ring * this.#ringBytes + at
      copyBytes(this.#bytes.subarray(from, from + length), target, copied)
      copied += length
    }
    const held = this.#get(ring, word.state)
    const isSame = this.#get(ring, word.opened) === opened && (held === state.open || held === state.whole)
    return isSame && offset >= this.#floor(ring) ? count : 0
  }

  #floor(ring: number): number {
    const kept = Number(this.#get(ring, word.reserved)) - this.#ringBytes
    return Math.max(Number(this.#get(ring, word.base)), kept)
  }

  /** Acquires a free ring, or else one whose blob is complete. */
  #take(): number | undefined {
    const rings = Array.from({ length: this.#count }, (_, ring) => ring)
    const age = (ring: number): number => Number(this.#get(ring, word.opened))
    for (const wanted of [state.free, state.whole]) {
      for (const ring of rings.toSorted((a, b) => age(a) - age(b))) {
        const index = ring * headWords + word.state
        if (Atomics.compareExchange(this.#heads, index, wanted, state.taken) !== wanted) continue
        this.#set(ring, word.owner, this.#thread)
        return ring
      }
    }
    return undefined
  }

  #get(ring: number, name: number): bigint {
    return Atomics.load(this.#heads, ring * headWords + name)
  }

  #set(ring: number, name: number, value: bigint): void {
    Atomics.store(this.#heads, ring * headWords + name, value)
  }
}

export interface RecentBytesWriter {
  write(chunk: Uint8Array): void
  /** A verified blob stays readable until its ring is reused. Unverified data is dropped. */
  close(verified: boolean): void
}

/** `Uint8Array.set` copies shared memory with atomic operations, which is up to ten times slower. */
function copyBytes(source: Uint8Array, target: Uint8Array, offset: number): void {
  Buffer.prototype.copy.call(source, target, offset)
}

function digestWordsOf(digest: Digest): bigint[] {
  const bytes = digestToBytes(digest)
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)
  return Array.from({ length: digestWords }, (_, index) => view.getBigInt64(index * 8))
}
