import { describeError } from '../../base/core/errors.ts'
import { createLru } from '../../base/core/lru.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { decodeRegistries, encodeRequest, maxRegistriesAnswerSizeBytes } from './machine/exchange.ts'
import { hashRegistries } from './machine/record.ts'

const requestTimeoutMs = 5_000
const maxInFlight = 4
const maxLists = 1024
const retryAfterMs = 10_000

interface RegistryListsParts {
  readonly rpc: PeerRpc
  readonly logger: Logger
  readonly clock: Clock
  readonly onKnown: (hash: string) => void
}

/**
 * Resolves the registry list hashes in member records. Most nodes mirror the same registries, so each list is fetched
 * once and cached.
 */
export class RegistryLists {
  readonly #parts: RegistryListsParts
  readonly #known = createLru<string, readonly string[]>(maxLists)
  readonly #emptyHash = Buffer.from(hashRegistries([])).toString('hex')
  readonly #askedMs = new Map<string, number>()
  #inFlight = 0

  constructor(parts: RegistryListsParts) {
    this.#parts = parts
    this.add([])
  }

  /** Caches a list under its hash. */
  add(names: readonly string[]): void {
    const sorted = [...names].sort()
    const hash = Buffer.from(hashRegistries(sorted)).toString('hex')
    if (!this.#known.has(hash)) {
      // The empty list must never be evicted.
      this.#known.get(this.#emptyHash)
      this.#known.set(hash, Object.freeze(sorted))
    }
  }

  get(hash: string): readonly string[] | undefined {
    return this.#known.get(hash)
  }

  /** Fetches a list from a peer, unless it is cached or was requested recently. */
  want(hash: string, peer: PeerId): void {
    const nowMs = this.#parts.clock.monotonicMs()
    if (this.#known.has(hash) || this.#inFlight >= maxInFlight) return
    if (nowMs - (this.#askedMs.get(hash) ?? Number.NEGATIVE_INFINITY) < retryAfterMs) return
    if (this.#askedMs.size >= maxLists) this.#askedMs.clear()
    this.#askedMs.set(hash, nowMs)
    void this.#fetch(hash, peer)
  }

  async #fetch(hash: string, peer: PeerId): Promise<void> {
    const { rpc, logger, onKnown } = this.#parts
    this.#inFlight++
    try {
      const request = encodeRequest({ kind: 'registries', hash })
      const options = { timeoutMs: requestTimeoutMs, maxAnswerSizeBytes: maxRegistriesAnswerSizeBytes }
      const [frame] = await rpc.request(peer, rpcProtocols.membership, request, options)
      const names = frame === undefined ? undefined : decodeRegistries(frame)
      if (names === undefined || Buffer.from(hashRegistries(names)).toString('hex') !== hash)
        throw new Error('the peer did not return the requested list')
      this.add(names)
      this.#askedMs.delete(hash)
      onKnown(hash)
    } catch (error) {
      logger.debug(
        { peerId: peer, reason: describeError(error) },
        'a list of registries could not be fetched',
      )
    } finally {
      this.#inFlight--
    }
  }
}
