import { describeError } from '../../base/core/errors.ts'
import { type AttestationRegistry, type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Logger, Rng } from '../../base/core/ports.ts'
import {
  decodeRequest,
  decodeUpdates,
  encodeRecords,
  encodeRegistries,
  encodeRequest,
  encodeUpdates,
  exchangeTimeoutMs,
  maxStateAnswerSizeBytes,
  maxUpdatesPerFrame,
  type RecordWithProof,
  updatesMissingFrom,
} from './machine/exchange.ts'
import type { MembershipMachine } from './machine/machine.ts'
import type { MemberUpdate } from './machine/messages.ts'
import type { SignedRecord } from './machine/record.ts'

const maxConcurrent = 8
/** Fraction of periodic exchanges that use the selected member even if it is not connected. */
const unconnectedShare = 0.1

export interface ExchangerParts {
  readonly rpc: PeerRpc
  readonly machine: MembershipMachine
  readonly attestations: AttestationRegistry
  readonly rng: Rng
  readonly logger: Logger
  readonly connected: () => readonly PeerId[]
  readonly apply: (from: PeerId, updates: readonly MemberUpdate[]) => void
  readonly registriesByHash: (hash: string) => readonly string[] | undefined
}

/** The client and server sides of the push/pull state exchange (`/starling/membership/1`). */
export class Exchanger {
  readonly #parts: ExchangerParts
  readonly #running = new Map<PeerId, Promise<boolean>>()

  constructor(parts: ExchangerParts) {
    this.#parts = parts
    parts.rpc.handle(rpcProtocols.membership, (from, frame) => this.#answer(from, frame))
  }

  /** Pulls a peer's member table and pushes the updates that it lacks. Returns false on failure and never throws. */
  exchange(peer: PeerId): Promise<boolean> {
    const running = this.#running.get(peer)
    if (running !== undefined) return running
    if (this.#running.size >= maxConcurrent) return Promise.resolve(false)
    const exchange = this.#exchange(peer).finally(() => this.#running.delete(peer))
    this.#running.set(peer, exchange)
    return exchange
  }

  /**
   * Exchanges state with `drawn`, but usually substitutes a connected peer if that avoids a handshake. One exchange in
   * ten keeps `drawn` regardless, so that disconnected groups of peers converge.
   */
  pushPullNearby(drawn: PeerId): Promise<boolean> {
    const { rng } = this.#parts
    const connected = this.#parts.connected()
    const isDrawn = connected.includes(drawn) || rng.next() < unconnectedShare
    const connectedPeer = connected[Math.floor(rng.next() * connected.length)]
    return this.exchange(isDrawn ? drawn : (connectedPeer ?? drawn))
  }

  async #exchange(peer: PeerId): Promise<boolean> {
    const { rpc, machine, logger, apply } = this.#parts
    const pull = { timeoutMs: exchangeTimeoutMs, maxAnswerSizeBytes: maxStateAnswerSizeBytes }
    const push = { timeoutMs: exchangeTimeoutMs, maxAnswerSizeBytes: 1024 }
    try {
      const request = encodeRequest({ kind: 'state' })
      const frames = await rpc.request(peer, rpcProtocols.membership, request, pull)
      const received = frames.flatMap(decodeUpdates)
      apply(peer, received)
      const lacking = updatesMissingFrom(received, machine.state())
      for (let start = 0; start < lacking.length; start += maxUpdatesPerFrame) {
        const updates = lacking.slice(start, start + maxUpdatesPerFrame)
        await rpc.request(peer, rpcProtocols.membership, encodeRequest({ kind: 'push', updates }), push)
      }
      return true
    } catch (error) {
      logger.debug({ peerId: peer, reason: describeError(error) }, 'an exchange with a member failed')
      return false
    }
  }

  #answer(from: PeerId, frame: Uint8Array): Iterable<Uint8Array> {
    const { apply, machine, registriesByHash } = this.#parts
    const request = decodeRequest(frame)
    switch (request?.kind) {
      case 'state':
        return encodeUpdates(machine.state())
      case 'push':
        apply(from, request.updates)
        return []
      case 'records':
        // Without records, an outdated node has no members to which it could send its pulls.
        if (machine.isOutdated(from)) return []
        return encodeRecords(machine.recordsByHash(request.hashes).flatMap((one) => this.#withProof(one)))
      case 'registries': {
        const names = registriesByHash(request.hash)
        return names === undefined ? [] : [encodeRegistries(names)]
      }
      default:
        return []
    }
  }

  #withProof({ record: { peerId }, bytes }: SignedRecord): RecordWithProof[] {
    const { attestations } = this.#parts
    const own = attestations.own()
    const attestation = peerId === own.peerId ? own : attestations.get(peerId)
    return attestation === undefined ? [] : [{ record: bytes, attestation: attestation.bytes }]
  }
}
