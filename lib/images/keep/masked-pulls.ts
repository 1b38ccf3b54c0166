import { rightsOf } from '../../base/core/client.ts'
import { isDigest } from '../../base/core/digest.ts'
import { type KeptImage, keptName, manifestOf } from '../../base/core/kept-image.ts'
import type { RequestReport } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { LocalImages } from './plan/local-images.ts'

const maxPulls = 64
/** A pull counts as running for this long after its last request. */
const quietMs = 20_000

/** The masked copies from which this node's containerd is pulling. Such a pull writes each blob again, and may have no other source. */
export class MaskedPulls {
  readonly #local: LocalImages
  readonly #clock: Clock
  readonly #requestedMs = createLru<string, number>(maxPulls)

  constructor(local: LocalImages, clock: Clock) {
    this.#local = local
    this.#clock = clock
  }

  /** Call for each running and finished request of a pull. */
  requested(report: Pick<RequestReport, 'content' | 'from' | 'status' | 'reasonCode'>): void {
    // The pull gets that manifest from its registry, and everything else from the cluster.
    const status = report.reasonCode === 'private-manifest' ? 200 : report.status
    const target = !rightsOf(report).downloadsForNode || status >= 400 ? undefined : report.content?.target
    if (target === undefined || !isDigest(target) || this.#local.blob(target) === undefined) return
    const { isRunning } = this
    for (const copy of this.#local.copiesWith(target)) {
      const isStart = target === manifestOf(copy) && status === 200 && copy.masks !== undefined
      if (isStart || (isRunning && this.has(copy)))
        this.#requestedMs.set(keptName(copy), this.#clock.monotonicMs())
    }
  }

  get isRunning(): boolean {
    const [latestMs = -Infinity] = this.#requestedMs.values()
    return this.#clock.monotonicMs() - latestMs < quietMs
  }

  has(image: KeptImage): boolean {
    if (this.#requestedMs.size === 0) return false
    return this.#clock.monotonicMs() - (this.#requestedMs.peek(keptName(image)) ?? -Infinity) < quietMs
  }
}
