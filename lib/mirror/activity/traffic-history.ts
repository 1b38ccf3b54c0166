import type { HistoryView } from '../../base/core/activity-view.ts'
import type { Clock } from '../../base/core/ports.ts'
import {
  noTraffic,
  sumTraffic,
  type TrafficBytes,
  type TrafficTotals,
  trafficKinds,
  trafficView,
} from './traffic.ts'

const stepMs = 60_000
/** Twelve hours. */
const maxSlots = 720

export const slotCounters = ['requests', 'misses', ...trafficKinds] as const
type Counter = (typeof slotCounters)[number]
type Slot = Record<Counter, number>

/** The state that survives a restart. Empty slots are omitted. */
export interface TrafficSnapshot {
  readonly totals: TrafficTotals
  readonly slots: readonly (Slot & { readonly atMs: number })[]
}

const emptySlot = (): Slot => ({ requests: 0, misses: 0, ...noTraffic() })

/** A node's traffic counters: the totals, and one slot per recent minute. */
export class TrafficHistory {
  readonly #clock: Clock
  readonly #slots: Slot[] = [emptySlot()]
  readonly #totals: TrafficTotals
  /** Monotonic time at which the last slot began. */
  #lastMs: number
  /** Wall-clock time at which the last slot began, corrected when the system clock jumps. */
  #lastWallMs: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#lastMs = clock.monotonicMs()
    this.#lastWallMs = clock.wallMs()
    this.#totals = { ...noTraffic(), sinceMs: Math.floor(clock.wallMs()) }
  }

  add(counter: Counter, amount: number): void {
    this.#current()[counter] += amount
    if (counter !== 'requests' && counter !== 'misses') this.#totals[counter] += amount
  }

  totals(): TrafficTotals {
    return { ...this.#totals }
  }

  view(): HistoryView {
    const slots = this.#timedSlots().map(({ atMs, requests, misses, ...bytes }) => {
      return { at: new Date(atMs).toISOString(), requests, misses, ...trafficView(bytes) }
    })
    return { stepMs, slots }
  }

  /** Sums the most recent `slots` slots, including the current one. */
  sum(slots: number): TrafficBytes {
    this.#current()
    return sumTraffic(this.#slots.slice(-slots))
  }

  snapshot(): TrafficSnapshot {
    const slots = this.#timedSlots().filter((slot) => slotCounters.some((counter) => slot[counter] > 0))
    return { totals: this.totals(), slots }
  }

  /** Adds the counts of an earlier run. */
  restore({ totals, slots }: TrafficSnapshot): void {
    for (const kind of trafficKinds) this.#totals[kind] += totals[kind]
    this.#totals.sinceMs = totals.sinceMs
    for (const saved of slots) {
      const age = Math.round((this.#lastWallMs - saved.atMs) / stepMs)
      if (age < 0 || age >= maxSlots) continue
      while (this.#slots.length <= age) this.#slots.unshift(emptySlot())
      const slot = this.#slots.at(-1 - age) as Slot
      for (const counter of slotCounters) slot[counter] += saved[counter]
    }
  }

  #timedSlots(): TrafficSnapshot['slots'] {
    this.#current()
    const firstMs = Math.floor(this.#lastWallMs) - (this.#slots.length - 1) * stepMs
    return this.#slots.map((slot, index) => ({ atMs: firstMs + index * stepMs, ...slot }))
  }

  #current(): Slot {
    const passed = Math.floor((this.#clock.monotonicMs() - this.#lastMs) / stepMs)
    if (passed > 0) {
      this.#lastMs += passed * stepMs
      this.#lastWallMs += passed * stepMs
      const expectedMs = this.#lastWallMs + this.#clock.monotonicMs() - this.#lastMs
      const setMs = this.#clock.wallMs() - expectedMs
      if (Math.abs(setMs) > 1000) this.#lastWallMs += setMs
      for (let index = 0; index < Math.min(passed, maxSlots); index++) this.#slots.push(emptySlot())
      this.#slots.splice(0, this.#slots.length - maxSlots)
    }
    return this.#slots.at(-1) as Slot
  }
}
