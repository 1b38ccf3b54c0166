import { describeError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger } from '../../base/core/ports.ts'
import { decodeRegistries, encodeRequest, maxRegistriesAnswerSizeBytes } from './machine/exchange.ts'
import { hashRegistries } from './machine/record.ts'

const requestTimeoutMs = 5_000
const maxInFlight = 4
const maxLists = 1024
const retryAfterMs = 10_000

/**
 * Resolves the registry list hashes in member records. Most nodes mirror the same registries, so each list is fetched
 * once and cached.
 */
export class RegistryLists {
  readonly #rpc: PeerRpc
  readonly #logger: Logger
  readonly #nowMs: () => number
  readonly #onKnown: (hash: string) => void
  readonly #known = createLru<string, readonly string[]>(maxLists)
  readonly #emptyHash = Buffer.from(hashRegistries([])).toString('hex')
  readonly #askedMs = new Map<string, number>()
  #inFlight = 0

  constructor(parts: {
    rpc: PeerRpc
    logger: Logger
    nowMs: () => number
    onKnown: (hash: string) => void
  }) {
    this.#rpc = parts.rpc
    this.#logger = parts.logger
    this.#nowMs = parts.nowMs
    this.#onKnown = parts.onKnown
    this.add([])
  }

  /** Caches a list and returns its hash in hex. */
  add(names: readonly string[]): string {
    const sorted = [...names].sort()
    const hash = Buffer.from(hashRegistries(sorted)).toString('hex')
    if (!this.#known.has(hash)) {
      // The empty list must never be evicted.
      this.#known.get(this.#emptyHash)
      this.#known.set(hash, Object.freeze(sorted))
    }
    return hash
  }

  get(hash: string): readonly string[] | undefined {
    return this.#known.get(hash)
  }

  /** Fetches a list from a peer, unless it is cached or was requested recently. */
  want(hash: string, peer: PeerId): void {
    const nowMs = this.#nowMs()
    if (this.#known.has(hash) || this.#inFlight >= maxInFlight) return
    if (nowMs - (this.#askedMs.get(hash) ?? Number.NEGATIVE_INFINITY) < retryAfterMs) return
    if (this.#askedMs.size >= maxLists) this.#askedMs.clear()
    this.#askedMs.set(hash, nowMs)
    void this.#fetch(hash, peer)
  }

  async #fetch(hash: string, peer: PeerId): Promise<void> {
    this.#inFlight++
    try {
      const request = encodeRequest({ kind: 'registries', hash })
      const options = { timeoutMs: requestTimeoutMs, maxAnswerSizeBytes: maxRegistriesAnswerSizeBytes }
      const [frame] = await this.#rpc.request(peer, rpcProtocols.membership, request, options)
      const names = frame === undefined ? undefined : decodeRegistries(frame)
      if (names === undefined || Buffer.from(hashRegistries(names)).toString('hex') !== hash)
        throw new Error('the peer did not return the requested list')
      this.add(names)
      this.#askedMs.delete(hash)
      this.#onKnown(hash)
    } catch (error) {
      this.#logger.debug(
        { peerId: peer, reason: describeError(error) },
        'a list of registries could not be fetched',
      )
    } finally {
      this.#inFlight--
    }
  }
}
