import type { PeerConnection } from './peer-connection.ts'

const maxPerPeer = 64
/** Handshakes are expensive and rate-limited by peers, so the connections from a burst of requests are kept. */
const maxIdlePerPeer = 32
const idleTimeoutMs = 30_000

/** A slot in the pool. Pass the connection to `free` to offer it for reuse. */
export interface PoolSlot {
  /** An idle connection to reuse, if there is one. */
  readonly kept: PeerConnection | undefined
  free(connection?: PeerConnection): void
}

interface Idle {
  readonly key: string
  readonly connection: PeerConnection
  readonly timer: NodeJS.Timeout
}

/** Limits and reuses connections to peers. A `key` identifies a peer together with its verified certificate. */
export class ConnectionPool {
  readonly #max: number
  readonly #used = new Map<string, number>()
  #usedInAll = 0
  /** Ordered from least to most recently used. */
  #idle: Idle[] = []
  #waiting: { readonly key: string; readonly resolve: (place: PoolSlot) => void }[] = []
  #generation = 0

  constructor(max: number) {
    this.#max = max
  }

  get hasWaitingRequests(): boolean {
    return this.#waiting.length > 0
  }

  /** Undefined if no slot becomes free in time. */
  async take(key: string, timeoutMs: number, signal: AbortSignal): Promise<PoolSlot | undefined> {
    const place = this.#waiting.some((waiter) => waiter.key === key) ? undefined : this.#find(key)
    if (place !== undefined) return place
    const { promise, resolve } = Promise.withResolvers<PoolSlot | undefined>()
    const waiter = { key, resolve }
    this.#waiting.push(waiter)
    const giveUp = (): void => resolve(undefined)
    const timer = setTimeout(giveUp, timeoutMs)
    signal.addEventListener('abort', giveUp, { once: true })
    try {
      return await promise
    } finally {
      clearTimeout(timer)
      signal.removeEventListener('abort', giveUp)
      this.#waiting = this.#waiting.filter((other) => other !== waiter)
    }
  }

  /** Closes the idle connections and prevents reuse of the active ones. */
  retire(): void {
    this.#generation++
    for (const idle of [...this.#idle]) this.#drop(idle)
  }

  close(): void {
    this.retire()
    for (const { resolve } of this.#waiting) resolve({ kept: undefined, free: () => {} })
  }

  #find(key: string): PoolSlot | undefined {
    const kept = this.#idle.findLast((idle) => idle.key === key)
    if (kept !== undefined) this.#forget(kept)
    else if ((this.#used.get(key) ?? 0) >= maxPerPeer) return undefined
    else if (this.#usedInAll + this.#idle.length >= this.#max) {
      const [oldest] = this.#idle
      if (oldest === undefined) return undefined
      this.#drop(oldest)
    }
    const generation = this.#generation
    let isFree = false
    this.#count(key, 1)
    return {
      kept: kept?.connection,
      free: (connection) => {
        if (isFree) return
        isFree = true
        this.#count(key, -1)
        if (connection !== undefined) this.#keep(key, connection, generation)
        this.#serveWaiting()
      },
    }
  }

  #serveWaiting(): void {
    for (const { key, resolve } of [...this.#waiting]) {
      const place = this.#find(key)
      if (place === undefined) continue
      this.#waiting = this.#waiting.filter((waiter) => waiter.resolve !== resolve)
      resolve(place)
    }
  }

  #keep(key: string, connection: PeerConnection, generation: number): void {
    const ofPeer = this.#idle.filter((idle) => idle.key === key).length
    const isWanted = generation === this.#generation && connection.isIdle
    if (!isWanted || ofPeer >= maxIdlePerPeer) {
      connection.destroy()
      return
    }
    const idle: Idle = { key, connection, timer: setTimeout(() => this.#drop(idle), idleTimeoutMs).unref() }
    this.#idle.push(idle)
    connection.onEnd = () => this.#forget(idle)
  }

  #drop(idle: Idle): void {
    this.#forget(idle)
    idle.connection.destroy()
  }

  #forget(idle: Idle): void {
    clearTimeout(idle.timer)
    this.#idle = this.#idle.filter((other) => other !== idle)
  }

  #count(key: string, change: 1 | -1): void {
    const used = (this.#used.get(key) ?? 0) + change
    this.#usedInAll += change
    if (used === 0) this.#used.delete(key)
    else this.#used.set(key, used)
  }
}
