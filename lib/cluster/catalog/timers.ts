import { setImmediate as turn } from 'node:timers/promises'

/** Timers that a simulation can replace with virtual time. */
export interface CatalogTimers {
  /** Runs `action` after a delay. It cannot be cancelled, so a stale action must do nothing. */
  after(delayMs: number, action: () => void): void
  /** Yields to the event loop. */
  turn(): Promise<unknown>
}

export const nodeTimers: CatalogTimers = {
  after: (delayMs, action) => void setTimeout(action, delayMs).unref(),
  turn: () => turn(),
}
