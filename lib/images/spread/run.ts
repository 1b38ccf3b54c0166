import { randomUUID } from 'node:crypto'
import { setTimeout as delay } from 'node:timers/promises'
import type { KeyPair } from '../../base/core/credentials.ts'
import { describeError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { SpreadItem, SpreadOrder, SpreadReport, SpreadView } from '../../base/core/spread.ts'
import { orderLifeMs, signOrder } from './order.ts'
import { type SpreadMember, SpreadScheduler, type SpreadSchedulerOptions } from './plan/scheduler.ts'

const stepMs = 250
/** The polling interval after the first `fastPollingMs` of an order. */
const slowPollMs = 1_000
const fastPollingMs = 10_000
/** If the client has not polled for this long, it is assumed to be gone and the order is cancelled. */
const clientTimeoutMs = 15_000
const maxConcurrentPolls = 64

/** A node's response to an order. */
export type SpreadAnswer =
  | { readonly reports: readonly SpreadReport[] }
  /** The node rejected the order for this reason. */
  | { readonly refused: string }

export interface SpreadRunOptions extends SpreadSchedulerOptions {
  readonly terms: Omit<SpreadOrder, 'id' | 'untilMs' | 'items'>
  readonly serverCa: Pick<KeyPair, 'keyPem'>
  /** The target nodes, in order of preference. */
  readonly members: () => readonly SpreadMember[]
  /** Sends a signed order. Returns undefined if the node did not respond, in which case it is polled again. */
  readonly ask: (peerId: PeerId, frame: Uint8Array) => Promise<SpreadAnswer | undefined>
  /** Images that were excluded from the order, with the reasons. */
  readonly skipped: SpreadView['images']
  readonly clock: Clock
}

/** Runs one order on the coordinating node: polls the target nodes and passes their reports to the `SpreadScheduler`. */
export class SpreadRun {
  readonly id: string = randomUUID()
  readonly #options: SpreadRunOptions
  readonly #scheduler: SpreadScheduler
  readonly #startedMs: number
  readonly #stopping = new AbortController()
  /** The monotonic time of each node's last poll; infinite while a poll is in flight. */
  readonly #polledMs = new Map<PeerId, number>()
  readonly #beganMs: number
  #watchedMs: number
  #last: SpreadView | undefined

  constructor(options: SpreadRunOptions) {
    this.#options = options
    this.#scheduler = new SpreadScheduler(options)
    this.#startedMs = options.clock.wallMs()
    this.#beganMs = options.clock.monotonicMs()
    this.#watchedMs = this.#beganMs
  }

  /** Resolves when the order has finished or was cancelled, and the nodes have been notified. */
  async work(): Promise<void> {
    const { clock } = this.#options
    const { signal } = this.#stopping
    while (!signal.aborted) {
      this.#pollNodes(this.#scheduler.step(this.#options.members()))
      await delay(stepMs, undefined, { signal }).catch(() => {})
      if (this.#scheduler.state() !== 'running') break
      if (clock.monotonicMs() - this.#watchedMs > clientTimeoutMs) this.#stopping.abort()
    }
    this.#last = this.view()
    const end = this.#frame([])
    await Promise.all([...this.#polledMs.keys()].map((peerId) => this.#options.ask(peerId, end)))
  }

  /** Returns the progress and records that the client is still connected. */
  watch(): SpreadView {
    this.#watchedMs = this.#options.clock.monotonicMs()
    return this.view()
  }

  view(): SpreadView {
    if (this.#last !== undefined) return this.#last
    const { state, images, nodes } = this.#scheduler.view()
    const { skipped } = this.#options
    const isStopped = state === 'running' && this.#stopping.signal.aborted
    return {
      id: this.id,
      state: isStopped ? 'stopped' : state === 'done' && skipped.length > 0 ? 'failed' : state,
      startedAt: new Date(this.#startedMs).toISOString(),
      images: [...images, ...skipped],
      nodes: nodes.toSorted((a, b) => a.name.localeCompare(b.name, 'en', { numeric: true })),
    }
  }

  stop(): void {
    this.#stopping.abort()
  }

  #pollNodes(assignments: ReadonlyMap<PeerId, readonly SpreadItem[]>): void {
    const nowMs = this.#options.clock.monotonicMs()
    const pauseMs = nowMs - this.#beganMs < fastPollingMs ? stepMs : slowPollMs
    const frames = new Map<readonly SpreadItem[], Uint8Array>()
    let asked = [...this.#polledMs.values()].filter((ms) => ms === Number.POSITIVE_INFINITY).length
    for (const [peerId, items] of assignments) {
      const lastMs = this.#polledMs.get(peerId) ?? Number.NEGATIVE_INFINITY
      if (asked >= maxConcurrentPolls || nowMs - lastMs < pauseMs) continue
      const frame = frames.getOrInsertComputed(items, () => this.#frame(items))
      asked += 1
      this.#polledMs.set(peerId, Number.POSITIVE_INFINITY)
      void this.#poll(peerId, frame)
    }
  }

  async #poll(peerId: PeerId, frame: Uint8Array): Promise<void> {
    const { ask, clock } = this.#options
    const answer = await ask(peerId, frame).catch((error) => ({ refused: describeError(error) }))
    if (answer !== undefined && 'refused' in answer) this.#scheduler.recordRefusal(peerId, answer.refused)
    else if (answer !== undefined) this.#scheduler.recordReports(peerId, answer.reports, clock.monotonicMs())
    this.#polledMs.set(peerId, clock.monotonicMs())
  }

  #frame(items: readonly SpreadItem[]): Uint8Array {
    const { terms, serverCa, clock } = this.#options
    return signOrder({ ...terms, id: this.id, untilMs: clock.wallMs() + orderLifeMs, items }, serverCa)
  }
}
