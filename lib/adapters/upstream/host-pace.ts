import type { TagName } from '../../base/core/cluster.ts'
import { createLru } from '../../base/core/lru.ts'

/** A slow or silent host is requested at this interval, so that a change is known before the next pull. */
const recheckMs = 5_000
/** A pace is forgotten, and those requests end, after this time without a pull. */
const validMs = 600_000
const maxHosts = 1_024

/** `prompt` includes a quick failure. */
export type Pace = 'prompt' | 'slow' | 'silent'

export interface PaceObservation {
  readonly pace: Pace
  readonly name: TagName
  /** The URL of one of the registry's hosts. */
  readonly url: string
  /** When the request began. */
  readonly startedMs: number
}

/** Records how the last request to each host of a registry has ended, which tells a slow host from a silent one. */
export class HostPace implements Disposable {
  readonly #known = createLru<string, PaceObservation & { usedMs: number }>(maxHosts)
  readonly #recheck: (last: PaceObservation) => void
  #timer: NodeJS.Timeout | undefined
  #isDisposed = false

  /** @param recheck starts a request, whose end is passed to `record` */
  constructor(recheck: (last: PaceObservation) => void) {
    this.#recheck = recheck
  }

  /** @param isForPull prolongs the observation */
  of(registry: string, url: string, isForPull: boolean): PaceObservation | undefined {
    const known = this.#known.get(`${registry} ${url}`)
    if (known === undefined || performance.now() - known.usedMs > validMs) return undefined
    if (isForPull) known.usedMs = performance.now()
    return known
  }

  /** Requests end out of order. An older one counts only if it shows that a silent host is merely slow. */
  record(next: PaceObservation, isForPull: boolean): void {
    const key = `${next.name.registry} ${next.url}`
    const known = this.#known.peek(key)
    const endsSilence = known?.pace === 'silent' && next.pace !== 'silent'
    if (this.#isDisposed || (next.startedMs < (known?.startedMs ?? 0) && !endsSilence)) return
    const usedMs = isForPull || known === undefined ? performance.now() : known.usedMs
    this.#known.set(key, { usedMs, ...next })
    if (next.pace !== 'prompt') this.#timer ??= setInterval(() => this.#recheckLate(), recheckMs).unref()
  }

  [Symbol.dispose](): void {
    this.#isDisposed = true
    clearInterval(this.#timer)
  }

  #recheckLate(): void {
    const late = [...this.#known.values()].filter(
      ({ pace, usedMs }) => pace !== 'prompt' && performance.now() - usedMs < validMs,
    )
    for (const last of late) this.#recheck(last)
    if (late.length > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }
}
