import { LRUCache } from 'lru-cache'
import type { MembershipService } from '../../../base/core/cluster.ts'
import type { ContentStore } from '../../../base/core/content-store.ts'
import { describeError } from '../../../base/core/errors.ts'
import { type PeerRpc, rpcProtocols } from '../../../base/core/messaging.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Clock, Logger } from '../../../base/core/ports.ts'
import { TaskQueue } from '../../../base/system/task-queue.ts'
import { applies, type CapacityResult, capacityTerms } from '../ranking/capacity.ts'
import { sourcePolicy } from '../ranking/policy.ts'
import { decodeCapacity, encodeCapacity, maxMessageSizeBytes } from './messages.ts'

/** With `maxTestBytes`, this limits the data that all peers together can make a node write or send. */
export const maxTestsPerMinute = 6
const frameBytes = 2 ** 16
const maxEntries = 64

/** The connection is encrypted, so no link can compress the zeros. */
function* zeros(sizeBytes: number): Iterable<Uint8Array> {
  const frame = new Uint8Array(frameBytes)
  for (let left = sizeBytes; left > 0; left -= frameBytes) yield frame.subarray(0, left)
}

export interface CapacityTestsOptions {
  readonly membership: Pick<MembershipService, 'get'>
  /** It must extend timeouts by the peer's round trips. */
  readonly rpc: PeerRpc
  readonly store: Pick<ContentStore, 'testWrite'>
  /** Whether this node takes part in a shared download. Otherwise it refuses tests. */
  readonly isDownloading: () => boolean
  readonly clock: Clock
  readonly log: Logger
}

/** Both sides of the capacity test that `ranking/capacity.ts` describes. It also serves the data for a peer's `OwnLink`. */
export class CapacityTests {
  readonly #options: CapacityTestsOptions
  /** As a follower: each leader's last result, and the bytes that a leader under test may request. */
  readonly #results = new LRUCache<PeerId, CapacityResult>({ max: maxEntries })
  readonly #offeredBytes = new Map<PeerId, number>()
  /** As a leader: the last test that it has passed with each zone. A failure may be the follower's fault. */
  readonly #passes = new LRUCache<string, CapacityResult>({ max: maxEntries })
  #startsMs: readonly number[] = []
  readonly #tests = new TaskQueue()

  constructor(options: CapacityTestsOptions) {
    this.#options = options
    options.rpc.handle(rpcProtocols.capacity, (from, frame) => this.#handle(from, frame))
  }

  /** Whether a leader has passed a test for this download rate. Undefined if no result applies. */
  hasPassed(leader: PeerId, bytesPerSecond: number): boolean | undefined {
    const result = this.#results.get(leader)
    return result && applies(result, bytesPerSecond, this.#nowMs) ? result.hasPassed : undefined
  }

  /** Tests a leader, unless a result applies. One that does not respond fails. Never rejects. */
  async test(leader: PeerId, bytesPerSecond: number): Promise<void> {
    if (this.hasPassed(leader, bytesPerSecond) !== undefined) return
    const { rpc, log, membership } = this.#options
    const request = { type: 'test', bytesPerSecond: Math.ceil(bytesPerSecond) } as const
    const timeoutMs = sourcePolicy.measuredMs + sourcePolicy.noiseMs
    const limits = { timeoutMs, maxAnswerSizeBytes: maxMessageSizeBytes }
    const startedMs = this.#nowMs
    this.#offeredBytes.set(leader, capacityTerms(request.bytesPerSecond).sizeBytes)
    const response = await rpc
      .request(leader, rpcProtocols.capacity, encodeCapacity(request), limits)
      .then(([frame]) => frame && decodeCapacity(frame))
      .catch(() => undefined)
    this.#offeredBytes.delete(leader)
    const result = {
      hasPassed: response?.type === 'passed',
      bytesPerSecond: (response ?? request).bytesPerSecond,
    }
    this.#results.set(leader, { ...result, atMs: this.#nowMs })
    const durationMs = Math.round(this.#nowMs - startedMs)
    log.info(
      { peer: membership.get(leader)?.record.name, ...result, durationMs },
      "a leader's capacity was tested",
    )
  }

  async *#handle(from: PeerId, frame: Uint8Array): AsyncIterable<Uint8Array> {
    const { type, bytesPerSecond } = decodeCapacity(frame)
    if (type === 'fill') yield* this.#fill(from)
    if (type === 'sample' && this.#admit()) yield* zeros(capacityTerms(bytesPerSecond).sizeBytes)
    if (type !== 'test') return
    // Concurrent tests would slow each other. The limits of `PeerRpc` bound this queue.
    const pass = await this.#tests.run(() => this.#undergo(from, bytesPerSecond))
    yield encodeCapacity({
      type: pass ? 'passed' : 'failed',
      bytesPerSecond: pass?.bytesPerSecond ?? bytesPerSecond,
    })
  }

  /** Counts a test. False if there have been too many. */
  #admit(): boolean {
    const recent = this.#startsMs.filter((atMs) => this.#nowMs - atMs < 60_000)
    if (recent.length >= maxTestsPerMinute) return false
    this.#startsMs = [...recent, this.#nowMs]
    return true
  }

  #fill(leader: PeerId): Iterable<Uint8Array> {
    const sizeBytes = this.#offeredBytes.get(leader) ?? 0
    this.#offeredBytes.delete(leader)
    return zeros(sizeBytes)
  }

  /** Returns undefined if this node fails or refuses the test. Never rejects. */
  async #undergo(follower: PeerId, bytesPerSecond: number): Promise<CapacityResult | undefined> {
    const { membership, rpc, store, isDownloading, log } = this.#options
    const { zone = '', name } = membership.get(follower)?.record ?? {}
    const known = this.#passes.get(zone)
    if (known !== undefined && applies(known, bytesPerSecond, this.#nowMs)) return known
    if (store.testWrite === undefined || !isDownloading() || !this.#admit()) return undefined
    const startedMs = this.#nowMs
    const { sizeBytes, timeoutMs } = capacityTerms(bytesPerSecond)
    try {
      const request = encodeCapacity({ type: 'fill', bytesPerSecond })
      const received = rpc.request(follower, rpcProtocols.capacity, request, {
        timeoutMs,
        maxAnswerSizeBytes: sizeBytes,
      })
      const [frames] = await Promise.all([received, store.testWrite(sizeBytes, timeoutMs)])
      if (frames.reduce((sum, { length }) => sum + length, 0) < sizeBytes) return undefined
    } catch (error) {
      log.info({ peer: name, sizeBytes, error: describeError(error) }, 'this node failed a capacity test')
      return undefined
    }
    // The request's timeout was extended by its round trips.
    if (this.#nowMs - startedMs > timeoutMs) return undefined
    const pass = { hasPassed: true, bytesPerSecond, atMs: this.#nowMs }
    this.#passes.set(zone, pass)
    return pass
  }

  get #nowMs(): number {
    return this.#options.clock.monotonicMs()
  }
}
