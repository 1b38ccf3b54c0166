import { describeError } from '../../base/core/errors.ts'
import { type ExpectedNodes, isReachable, type Member } from '../../base/core/peer.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import { type DatedRollCall, findMissing, type RollCall } from './roll-call.ts'

export const rollCallIntervalMs = 15_000
/** After this time without a roll call, the nodes take turns until one succeeds. */
const overdueMs = 1.5 * rollCallIntervalMs
/** A viewer accepts a roll call of this age. */
const freshMs = 5000
/** An older roll call no longer feeds the alerts. */
const expiryMs = 600_000
/** The parts of a partitioned cluster together take at most one roll call in this time. */
const partitionGapMs = 1000

export interface RollCallerOptions {
  readonly nodes: ExpectedNodes
  /** All members, including this node. Empty while its peer network is off. */
  readonly members: () => readonly Member[]
  /** Sends a roll call to the peers. */
  readonly announce: (rollCall: RollCall) => void
  readonly clock: Clock
  readonly log: Logger
}

/**
 * Keeps the cluster's latest roll call. The node that took it also takes the next one, so the API server receives one
 * request per interval, whatever the number of nodes. No election is needed, because a duplicate is harmless.
 */
export class RollCaller {
  readonly #options: RollCallerOptions
  #latest: DatedRollCall | undefined
  #latestMs = Number.NEGATIVE_INFINITY
  #attemptMs = Number.NEGATIVE_INFINITY
  #isCaller = false
  #hasFailed = false
  #running: Promise<void> | undefined

  constructor(options: RollCallerOptions) {
    this.#options = options
  }

  /** The latest roll call, of any age. */
  latest(): DatedRollCall | undefined {
    return this.#latest
  }

  /** The latest roll call, unless it has expired. */
  current(): DatedRollCall | undefined {
    return this.#ageOf(this.#latestMs) < expiryMs ? this.#latest : undefined
  }

  received(rollCall: RollCall): void {
    if (rollCall.source !== this.#options.nodes.source) return
    this.#keep(rollCall)
    this.#isCaller = false
  }

  /** Takes a roll call if it is this node's turn. Call it once per interval. Never rejects. */
  async tick(): Promise<void> {
    const isOverdue = this.#ageOf(this.#latestMs) > overdueMs
    if (!this.#isCaller && !isOverdue) return
    const { members, clock } = this.#options
    const live = members()
      .filter(({ state }) => isReachable(state))
      .sort((a, b) => (a.record.peerId < b.record.peerId ? -1 : 1))
    const turn = Math.floor(clock.wallMs() / rollCallIntervalMs) % live.length
    const parts = (this.#latest?.expected ?? 0) / live.length
    if (this.#ageOf(this.#attemptMs) < parts * partitionGapMs) return
    if (this.#isCaller || live[turn]?.self === true) await this.#take()
  }

  /** Takes a roll call for a viewer, unless the latest is fresh and complete. Never rejects. */
  async refresh(): Promise<void> {
    if (this.#latest?.unnamed === 0 && this.#ageOf(this.#latestMs) < freshMs) return
    await (this.#ageOf(this.#attemptMs) < freshMs ? this.#running : this.#take())
  }

  #take(): Promise<void> {
    this.#running ??= this.#compare().finally(() => {
      this.#running = undefined
    })
    return this.#running
  }

  async #compare(): Promise<void> {
    const { nodes, members, announce, clock, log } = this.#options
    this.#attemptMs = clock.monotonicMs()
    this.#isCaller = false
    try {
      const expected = await nodes.list()
      const all = members()
      // Without its Service, every node would count as removed.
      if (expected.length === 0 || all.length === 0) return
      const missing = findMissing(expected, all, this.current(), clock.wallMs())
      const rollCall = { source: nodes.source, expected: expected.length, missing, unnamed: 0 }
      this.#keep(rollCall)
      this.#isCaller = true
      this.#hasFailed = false
      announce(rollCall)
    } catch (error) {
      if (!this.#hasFailed) log.warn({ error: describeError(error) }, 'cannot list the expected nodes')
      this.#hasFailed = true
    }
  }

  #keep(rollCall: RollCall): void {
    const { clock } = this.#options
    this.#latest = { ...rollCall, atMs: clock.wallMs() }
    this.#latestMs = clock.monotonicMs()
  }

  #ageOf(timeMs: number): number {
    return this.#options.clock.monotonicMs() - timeMs
  }
}
