import type { MessageStream } from '@libp2p/interface'
import { every } from '../../base/system/ticker.ts'

const checkIntervalMs = 1_000
/** A connection closes after this many checks without a message: 6 s after it sent data, and 18 s if it is idle. */
const checksAfterSend = 6
const checksWhileIdle = 18
/** The peer is pinged on each of the last checks. */
const pingChecks = 3

interface WatchedConnection {
  readonly connection: Pick<MessageStream, 'abort' | 'addEventListener'>
  readonly ping: () => void
  checksLeft: number
}

/**
 * Closes connections whose peer stops responding to pings. TCP alone retries for about 15 minutes, although a new
 * connection may work sooner, for example after an address change or the loss of firewall state. Counting checks rather
 * than elapsed time lets a stalled process read pending data before it declares a timeout.
 */
export class KeepAlive {
  readonly #watched = new Set<WatchedConnection>()
  #stopChecks: (() => void) | undefined

  /** Watches a connection until it closes. Call the returned function whenever it sends data. */
  watch(muxer: { ping(): Promise<number> }, connection: WatchedConnection['connection']): () => void {
    const ping = () => void muxer.ping().catch(() => undefined)
    const watched = { connection, ping, checksLeft: checksAfterSend }
    this.#watched.add(watched)
    this.#stopChecks ??= every(checkIntervalMs, () => this.#check())
    connection.addEventListener('message', () => {
      watched.checksLeft = checksWhileIdle
    })
    connection.addEventListener('close', () => this.#remove(watched))
    // Ping immediately, because flow control needs the round-trip time.
    ping()
    return () => {
      watched.checksLeft = Math.min(watched.checksLeft, checksAfterSend)
    }
  }

  #check(): void {
    for (const watched of this.#watched) {
      if (--watched.checksLeft <= 0) {
        this.#remove(watched)
        watched.connection.abort(new Error('the peer stopped responding'))
      } else if (watched.checksLeft <= pingChecks) watched.ping()
    }
  }

  #remove(watched: WatchedConnection): void {
    this.#watched.delete(watched)
    if (this.#watched.size > 0) return
    this.#stopChecks?.()
    this.#stopChecks = undefined
  }
}
