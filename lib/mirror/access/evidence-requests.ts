import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { decodeReport, type EvidenceQuery, type EvidenceReport, encodeQuery, maxBatch } from './messages.ts'

/** A peer refuses more than `maxInboundPerPeer` concurrent requests of any kind, so further queries than these travel in batches. */
const maxSingles = 8
/** A witness takes two seconds to confirm a silence, so about four batches run beside the single queries. */
const batchIntervalMs = 500
const maxReportSizeBytes = 512
const readTimeoutMs = 2_000
/** The peer queries the registry first. */
const recheckTimeoutMs = 4_500

interface Pending {
  readonly query: EvidenceQuery
  readonly report: PromiseWithResolvers<EvidenceReport>
}

/** The queries to one peer that take about equally long. */
interface Lane {
  readonly key: string
  readonly peerId: PeerId
  readonly timeoutMs: number
  readonly waiting: Pending[]
  running: number
  timer?: NodeJS.Timeout | undefined
}

/** Sends queries for evidence to peers. Each query gets a report of its own, because a registry may fail for only one image. */
export class EvidenceRequests {
  readonly #rpc: Pick<PeerRpc, 'request'>
  readonly #lanes = new Map<string, Lane>()

  constructor(rpc: Pick<PeerRpc, 'request'>) {
    this.#rpc = rpc
  }

  /** @throws the errors of `PeerRpc.request` */
  ask(peerId: PeerId, query: EvidenceQuery): Promise<EvidenceReport> {
    const timeoutMs = query.purpose === 'recheck' ? recheckTimeoutMs : readTimeoutMs
    const key = `${peerId} ${timeoutMs}`
    const lane = this.#lanes.getOrInsertComputed(key, () => ({
      key,
      peerId,
      timeoutMs,
      waiting: [],
      running: 0,
    }))
    const report = Promise.withResolvers<EvidenceReport>()
    lane.waiting.push({ query, report })
    if (lane.running < maxSingles || lane.waiting.length === maxBatch) this.#flush(lane)
    else lane.timer ??= setTimeout(() => this.#flush(lane), batchIntervalMs).unref()
    return report.promise
  }

  #flush(lane: Lane): void {
    clearTimeout(lane.timer)
    lane.timer = undefined
    const [first, ...further] = lane.waiting.splice(0)
    if (first !== undefined) void this.#send(lane, [first, ...further])
    else if (lane.running === 0) this.#lanes.delete(lane.key)
  }

  async #send(lane: Lane, batch: readonly [Pending, ...Pending[]]): Promise<void> {
    const bounds = { timeoutMs: lane.timeoutMs, maxAnswerSizeBytes: batch.length * maxReportSizeBytes }
    lane.running += 1
    try {
      const request = encodeQuery(
        batch[0].query,
        batch.slice(1).map(({ query }) => query),
      )
      const frames = await this.#rpc.request(lane.peerId, rpcProtocols.reached, request, bounds)
      for (const [index, pending] of batch.entries()) {
        const frame = frames[index]
        if (frame !== undefined) pending.report.resolve(decodeReport(frame))
        else if (index === 0) pending.report.resolve({ wasReached: false })
        // A node of 0.14.0 reads only the first query.
        else void this.#send(lane, [pending])
      }
    } catch (error) {
      for (const { report } of batch) report.reject(error)
    }
    lane.running -= 1
    if (lane.running < maxSingles) this.#flush(lane)
  }
}
