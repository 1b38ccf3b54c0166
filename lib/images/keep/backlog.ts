import { evictOldest } from '../../base/core/bounded.ts'
import { type KeptImage, keptName } from '../../base/core/kept-image.ts'
import type { Clock, Metrics } from '../../base/core/ports.ts'
import { absenceMs } from '../copies/plan/long-lived.ts'
import { buildMark, type KeepCluster, unkeptMark } from './plan/cluster.ts'
import type { LocalBuild, LocalImages } from './plan/local-images.ts'
import { restartMs } from './plan/memory.ts'
import { type KeepPolicy, termsOf } from './plan/policy.ts'

/** A missed image cannot be repaired, so its warning ends by itself. */
const reportMs = 900_000
const maxWaiting = 2000

export interface BacklogOptions {
  readonly local: Pick<LocalImages, 'isOwn' | 'copy'>
  readonly cluster: () => KeepCluster | undefined
  readonly policy: () => KeepPolicy
  /** See `KeepReconcilerOptions.describe`. */
  readonly describe: (build: LocalBuild) => Promise<KeptImage | undefined>
  readonly clock: Clock
  readonly metrics: Metrics
}

export interface BacklogState {
  readonly waiting: number
  /** The images that have waited for minutes. */
  readonly overdue: readonly KeptImage[]
  /** The number of images that have vanished before their first copy. */
  readonly missed: number
  /** Only a recent one. */
  readonly lastMissed: KeptImage | undefined
}

/** The images that this node has used, and that have yet to get their first copy. */
export class Backlog {
  readonly #options: BacklogOptions
  readonly #waiting = new Map<string, { image: KeptImage; sinceMs: number; seenMs: number }>()
  #missed = 0
  #last: { readonly image: KeptImage; readonly atMs: number } | undefined

  constructor(options: BacklogOptions) {
    this.#options = options
  }

  /** Never rejects. */
  async add(build: LocalBuild): Promise<void> {
    const image = await this.#options.describe(build).catch(() => undefined)
    const sinceMs = this.#options.clock.monotonicMs()
    if (image !== undefined) this.#waiting.set(keptName(image), { image, sinceMs, seenMs: sinceMs })
    evictOldest(this.#waiting, maxWaiting)
  }

  update(): void {
    const { local, policy, clock, metrics } = this.#options
    const cluster = this.#waiting.size > 0 ? this.#options.cluster() : undefined
    if (cluster === undefined) return
    const nowMs = clock.monotonicMs()
    for (const [name, entry] of this.#waiting) {
      const { image } = entry
      const isKept = local.copy(name) !== undefined || cluster.marked(buildMark(image)).length > 0
      if (isKept || !termsOf(policy(), image, clock.wallMs())) this.#waiting.delete(name)
      else if (local.isOwn(image.digest)) entry.seenMs = nowMs
      // Until then, a copy that was being written may still be announced.
      else if (nowMs - entry.seenMs >= restartMs) {
        this.#waiting.delete(name)
        // Another node that uses the image has it in its own backlog.
        if (cluster.marked(unkeptMark(image)).some(({ node }) => node.peerId !== cluster.self.peerId))
          continue
        this.#missed += 1
        this.#last = { image, atMs: nowMs }
        metrics.count('starling_kept_missed_images_total')
      }
    }
  }

  state(): BacklogState {
    const nowMs = this.#options.clock.monotonicMs()
    return {
      waiting: this.#waiting.size,
      overdue: [...this.#waiting.values()].flatMap(({ image, sinceMs, seenMs }) =>
        seenMs - sinceMs >= absenceMs ? image : [],
      ),
      missed: this.#missed,
      lastMissed: this.#last && nowMs - this.#last.atMs < reportMs ? this.#last.image : undefined,
    }
  }
}
