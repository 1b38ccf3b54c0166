import type { EventView } from '../../base/core/activity-view.ts'
import type { Clock } from '../../base/core/ports.ts'
import { Ring } from './ring.ts'

const maxKept = 1000

export type NewEvent = Omit<EventView, 'id' | 'at'>

/** Keeps recent events and notifies subscribers of new ones. */
export class EventLog {
  readonly #clock: Clock
  readonly #kept = new Ring<EventView>(maxKept)
  readonly #listeners = new Set<(event: EventView) => void>()
  #lastId = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  add(event: NewEvent): void {
    const entry = { id: ++this.#lastId, at: new Date(this.#clock.wallMs()).toISOString(), ...event }
    this.#kept.push(entry)
    for (const listener of this.#listeners) listener(entry)
  }

  /** Replays the retained events with an id above `after`, then delivers new ones. Returns an unsubscribe function. */
  follow(listener: (event: EventView) => void, after = this.#lastId): () => void {
    for (const event of this.#kept.values()) if (event.id > after) listener(event)
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}
