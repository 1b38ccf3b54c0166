import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { Evidence } from './evidence.ts'
import type { ManifestName } from './verdict.ts'

const maxRegistries = 1_024
/** A registry is reported for this long after the last affected image. */
const reportMs = 3_600_000
const recheckMs = 60_000

interface UnverifiedEntry {
  readonly image: ManifestName
  readonly problem: string | undefined
  readonly atMs: number
  probedMs: number
}

export interface UnverifiedRegistry {
  readonly registry: string
  readonly problem: string | undefined
  /** See `UnverifiedRegistries.isAirGapped`. */
  readonly isAirGapped?: true
}

/** The registries whose images count as private because Starling gets no verdict from them. */
export class UnverifiedRegistries {
  readonly #clock: Clock
  readonly #entries = createLru<string, UnverifiedEntry>(maxRegistries)
  readonly #evidence: Evidence

  constructor(clock: Clock, evidence: Evidence) {
    this.#clock = clock
    this.#evidence = evidence
  }

  add(image: ManifestName, problem: string | undefined): void {
    const atMs = this.#clock.monotonicMs()
    this.#entries.set(image.registry, { image, problem, atMs, probedMs: atMs })
  }

  delete(registry: string): void {
    this.#entries.delete(registry)
  }

  hasNeverResponded(registry: string): boolean {
    return !this.#evidence.wasReached(registry)
  }

  /** Whether Starling has tried the registry, and no sign of it has ever been seen, as in an air gap that began before the installation. */
  isAirGapped(registry: string): boolean {
    return this.#entries.has(registry) && this.hasNeverResponded(registry)
  }

  /** Sorted by name. */
  list(): UnverifiedRegistry[] {
    return this.#current()
      .map(({ image, problem }) => ({
        registry: image.registry,
        problem,
        ...(this.isAirGapped(image.registry) && { isAirGapped: true as const }),
      }))
      .sort((a, b) => (a.registry < b.registry ? -1 : 1))
  }

  /** Returns an image to request again, because there may be no further pull that notices the registry's return. */
  takeDue(): ManifestName | undefined {
    const nowMs = this.#clock.monotonicMs()
    const due = this.#current().find(({ probedMs }) => nowMs - probedMs >= recheckMs)
    if (due !== undefined) due.probedMs = nowMs
    return due?.image
  }

  #current(): UnverifiedEntry[] {
    const sinceMs = this.#clock.monotonicMs() - reportMs
    return [...this.#entries.values()].filter(({ atMs }) => atMs > sinceMs)
  }
}
