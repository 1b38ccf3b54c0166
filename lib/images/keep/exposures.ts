import type { Clock } from '../../base/core/ports.ts'

/** The time for which a copy may stay readable while it moves to another node, or while its masking is retried. */
const graceMs = 180_000

/** Why this node's pods can still read a private copy. */
export interface Exposure {
  /** The free space that masking needs, if the disk lacks it. Otherwise masking has failed for another reason. */
  readonly neededBytes?: number
}

/** The private copies that this node cannot mask, by `keptName`. */
export class Exposures {
  readonly #clock: Clock
  readonly #all = new Map<string, Exposure & { readonly sinceMs: number }>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get size(): number {
    return this.#all.size
  }

  /** @param exposure undefined ends it */
  set(name: string, exposure: Exposure | undefined): void {
    const sinceMs = this.#all.get(name)?.sinceMs ?? this.#clock.monotonicMs()
    if (exposure === undefined) this.#all.delete(name)
    else this.#all.set(name, { ...exposure, sinceMs })
  }

  /** An overdue copy must go, even if it is the last one. */
  get(name: string): (Exposure & { readonly isOverdue: boolean }) | undefined {
    const exposure = this.#all.get(name)
    return exposure && { ...exposure, isOverdue: this.#clock.monotonicMs() - exposure.sinceMs >= graceMs }
  }
}
