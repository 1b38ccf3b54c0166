import { shuffled } from '../../../lib/base/core/shuffled.ts'
import type { SimKernel } from '../kernel.ts'

/** Retry intervals for bootstrap addresses, for a node with and without known peers. */
const askAgainMs = 60_000
const firstRetryMs = 500
const maxRetryMs = 10_000
/** Pause after a response, to let the member records arrive. */
const newsMs = 1000

/** The part of the simulated cluster that joining needs. */
export interface JoiningPorts {
  readonly kernel: SimKernel
  /** The bootstrap nodes. */
  readonly addresses: () => readonly string[]
  /** Whether `name` knows any other live member. */
  readonly isAlone: (name: string) => boolean
  readonly isKnown: (name: string, other: string) => boolean
  /** Returns false if the attempt is rejected immediately. */
  readonly ask: (name: string, other: string) => boolean
}

/**
 * Simulates bootstrap with the real order and delays. Addresses without a live member are tried in turn and retried
 * periodically, or sooner if none responded.
 */
export class SimJoining {
  readonly #ports: JoiningPorts

  constructor(ports: JoiningPorts) {
    this.#ports = ports
  }

  /** Starts bootstrapping after a node boots. */
  boot(name: string, isSettled: boolean): void {
    this.#later(name, isSettled ? askAgainMs * this.#ports.kernel.rng.next() : 0, 0)
  }

  #later(name: string, afterMs: number, attempt: number): void {
    const { kernel, addresses } = this.#ports
    kernel.scheduleFor(name, afterMs, () => this.#askInTurn(name, shuffled(addresses(), kernel.rng), attempt))
  }

  #askInTurn(name: string, addresses: readonly string[], attempt: number): void {
    const { kernel, isAlone, isKnown, ask } = this.#ports
    const at = addresses.findIndex((other) => other !== name && !isKnown(name, other))
    const address = addresses[at]
    if (address === undefined) {
      const pauseMs = isAlone(name) ? Math.min(maxRetryMs, firstRetryMs * 2 ** attempt) : askAgainMs
      this.#later(name, pauseMs * (0.5 + kernel.rng.next()), isAlone(name) ? attempt + 1 : 0)
      return
    }
    const pauseMs = ask(name, address) ? newsMs * (0.5 + kernel.rng.next()) : kernel.delayMs()
    kernel.scheduleFor(name, pauseMs, () => this.#askInTurn(name, addresses.slice(at + 1), attempt))
  }
}
