// How late a new node's pull is, compared with a pull from the registry. The new node has no Starling that could compare the two
// sources, and containerd never leaves a slow one. So the serving node decides, from the data that the client accepts.

import { downloadSlots } from '../../../../base/core/lookup.ts'

/** Containerd unpacks gzip layers at about this rate, so a faster registry would gain little. A measured rate may be lower. */
export const assumedRegistryRate = 25 * 2 ** 20

/**
 * A pull may end at most 10 s later than without Starling. The serving node allows only half of that, because the client must still
 * receive the buffered data after the node has ended a slow response.
 */
export const maxDelayMs = 5000

/** A response's rate is averaged over this time, which is also the default timeout for a stalled peer. */
const windowMs = 2000

/**
 * Between two requests, the client may still be receiving the previous body from the buffers, or it may be idle. The pause counts as a
 * delay only up to the time that the previous body would need at this rate.
 */
const slowestRate = 32 * 2 ** 10

/**
 * The time and the bytes of one connection. Containerd opens connections for each pull, and uses each for one layer at a time. So a
 * connection's delay is that of a pull, even if a load balancer hides the client's address or spreads its requests over several nodes.
 */
export class ConnectionDelay {
  #elapsedMs = 0
  #bytes = 0
  #updatedMs = Number.NEGATIVE_INFINITY
  #bodyBytes = 0
  /** The totals of the current body, for the last `windowMs` and one earlier sample. */
  #samples: { readonly atMs: number; readonly linkBytes: number }[] = []
  /** The number of the client's layers that share the registry's rate. */
  #layers = 1

  /** Call when a request arrives. The kernel accepts a small body instantly, so only the next request shows how long it has taken. */
  requested(nowMs: number): void {
    this.#elapsedMs += Math.min(nowMs - this.#updatedMs, (this.#bodyBytes * 1000) / slowestRate)
    this.#updatedMs = nowMs
    this.#bodyBytes = 0
    this.#samples = []
  }

  /** Call when the request no longer waits for its turn. */
  started(nowMs: number): void {
    this.#samples = [{ atMs: nowMs, linkBytes: 0 }]
  }

  /** @param load the running responses to this client, and to all new nodes */
  progressed(
    sentBytes: number,
    load: { readonly ofClient: number; readonly total: number },
    nowMs: number,
  ): void {
    const addedBytes = sentBytes - this.#bodyBytes
    this.#layers = Math.max(1, Math.min(load.ofClient, downloadSlots))
    this.#elapsedMs += nowMs - this.#updatedMs
    this.#bytes += addedBytes * this.#layers
    this.#updatedMs = nowMs
    this.#bodyBytes = sentBytes
    const last = this.#samples.at(-1)
    if (last === undefined) return
    this.#samples.push({ atMs: nowMs, linkBytes: last.linkBytes + addedBytes * load.total })
    while (nowMs - (this.#samples[1]?.atMs ?? nowMs) >= windowMs) this.#samples.shift()
  }

  /**
   * Whether the pull is already more than `maxDelayMs` later than a pull from the registry, or will be at the end of this body.
   * @param registryRate in bytes per second. With 0, the registry cannot serve the blob, so no delay is too long.
   * @param responses the number of responses that will share the link. Each one that is sent to the registry leaves more bandwidth for
   * the rest, so pass the current number: the rest may then be in time.
   */
  isTooLate(registryRate: number, remainingBytes = 0, responses = 1): boolean {
    if (registryRate === 0) return false
    const delayMs = this.#elapsedMs - (this.#bytes * 1000) / registryRate
    const [first, last] = [this.#samples[0], this.#samples.at(-1)]
    const durationMs = first && last ? last.atMs - first.atMs : 0
    if (!first || !last || durationMs < windowMs || remainingBytes === 0) return delayMs > maxDelayMs
    const bytesPerMs = (last.linkBytes - first.linkBytes) / durationMs / responses
    const registryMs = (remainingBytes * this.#layers * 1000) / registryRate
    return delayMs + Math.max(0, remainingBytes / bytesPerMs - registryMs) > maxDelayMs
  }
}
