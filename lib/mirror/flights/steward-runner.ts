import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger, Metrics } from '../../base/core/ports.ts'
import type { FlightMessage } from './planner/messages.ts'
import type { Steward, StewardEffect, StewardEvent } from './planner/steward.ts'

const tickMs = 1000

export interface StewardRunnerParts {
  readonly steward: Steward
  readonly send: (to: PeerId, message: FlightMessage) => void
  readonly nameOf: (peerId: PeerId) => string
  readonly clock: Clock
  readonly log: Logger
  readonly metrics: Metrics
}

/** Performs a steward's effects. Its timer runs only while it has flights. */
export class StewardRunner {
  readonly #parts: StewardRunnerParts
  #timer: NodeJS.Timeout | undefined

  constructor(parts: StewardRunnerParts) {
    this.#parts = parts
  }

  step(event: StewardEvent): void {
    const { steward, clock, metrics } = this.#parts
    for (const effect of steward.step(event, clock.monotonicMs())) this.#perform(effect)
    if (event.type !== 'message' || this.#timer === undefined)
      metrics.set('starling_flights', steward.size, { role: 'steward' })
    if (steward.size === 0) return
    this.#timer ??= setTimeout(() => {
      this.#timer = undefined
      this.step({ type: 'tick' })
    }, tickMs).unref()
  }

  stop(): void {
    clearTimeout(this.#timer)
  }

  #perform(effect: StewardEffect): void {
    const { send, nameOf, log, metrics } = this.#parts
    if (effect.type === 'send') {
      if (effect.message.type === 'verdict')
        metrics.count('starling_flight_verdicts_total', { verdict: effect.message.verdict })
      send(effect.to, effect.message)
      return
    }
    log.error(
      { node: nameOf(effect.peerId), peerId: effect.peerId, digest: effect.key.digest },
      'a node downloaded corrupt data from the registry and may not lead flights for a while',
    )
  }
}
