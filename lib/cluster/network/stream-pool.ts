import type { Stream } from '@libp2p/interface'
import type { RpcProtocol } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'

/** The client closes a pooled stream after it has been idle for this long. */
const idleTimeoutMs = 60_000

/** Client and server streams that are between requests. They do not prevent a connection from being closed. */
export const idleStreams = new WeakSet<Stream>()

/**
 * Pools one idle stream per peer and protocol, like HTTP/1.1 keep-alive. Opening a stream costs both sides several
 * times as much as a small request.
 */
export class StreamPool {
  readonly #kept = new Map<string, { readonly stream: Stream; readonly timer: NodeJS.Timeout }>()

  /** Removes a stream from the pool for the caller's exclusive use. */
  take(peer: PeerId, protocol: RpcProtocol): Stream | undefined {
    const key = `${peer} ${protocol}`
    const found = this.#kept.get(key)
    if (found === undefined) return undefined
    this.#kept.delete(key)
    const { stream, timer } = found
    clearTimeout(timer)
    idleStreams.delete(stream)
    if (isUsable(stream)) return stream
    end(stream)
    return undefined
  }

  /** Returns a stream to the pool, or closes it if the pool already has one. */
  keep(peer: PeerId, protocol: RpcProtocol, stream: Stream): void {
    const key = `${peer} ${protocol}`
    const known = this.#kept.get(key)
    if (!isUsable(stream) || (known !== undefined && isUsable(known.stream))) {
      end(stream)
      return
    }
    clearTimeout(known?.timer)
    const timer = setTimeout(() => {
      this.#kept.delete(key)
      end(stream)
    }, idleTimeoutMs).unref()
    idleStreams.add(stream)
    this.#kept.set(key, { stream, timer })
  }

  /** Empties the pool. The streams close with their connections. */
  clear(): void {
    for (const { timer } of this.#kept.values()) clearTimeout(timer)
    this.#kept.clear()
  }
}

function isUsable(stream: Stream): boolean {
  return stream.status === 'open' && stream.remoteWriteStatus === 'writable'
}

function end(stream: Stream): void {
  stream.close().catch(() => {})
}
