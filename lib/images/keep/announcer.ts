import type { CatalogMark } from '../../base/core/cluster.ts'
import type { KeptCopy, KeptImage } from '../../base/core/kept-image.ts'
import { marksOf, reportingMark, runningMark, unkeptMarks } from './plan/cluster.ts'
import type { KeepFacts } from './plan/image-plan.ts'
import type { LocalImages } from './plan/local-images.ts'

export interface AnnouncerOptions {
  readonly local: LocalImages
  readonly isDamaged: (image: KeptImage) => boolean
  /** Replaces the marks of the copy with that `keptName`. */
  readonly announce: (marks: readonly CatalogMark[], name: string) => void
  /** Announces the running images, and those in use that have no copy. */
  readonly announceUse?: (marks: readonly CatalogMark[]) => void
}

/** Announces this node's copies, and its use of images. */
export class Announcer {
  readonly #options: AnnouncerOptions
  readonly #copies = new Map<string, KeptCopy>()

  constructor(options: AnnouncerOptions) {
    this.#options = options
  }

  /** Announces a copy if it is intact, and withdraws it otherwise. */
  copy(name: string): void {
    const { local, isDamaged, announce } = this.#options
    const stored = local.copy(name)
    const copy = stored && !isDamaged(stored) ? stored : undefined
    if (copy === this.#copies.get(name)) return
    if (copy === undefined) this.#copies.delete(name)
    else this.#copies.set(name, copy)
    announce(copy === undefined ? [] : marksOf(copy), name)
  }

  /** @param running undefined while the containers are unknown */
  use(unkept: readonly KeptImage[], running: readonly KeptImage[] | undefined, { cluster }: KeepFacts): void {
    this.#options.announceUse?.([
      ...unkept.flatMap(unkeptMarks),
      ...(running ?? [])
        .flatMap((image) => (image.path.length === 0 ? [image] : [image, { ...image, path: [] }]))
        .map(runningMark),
      ...(running ? cluster.registries().map(reportingMark) : []),
    ])
  }
}
