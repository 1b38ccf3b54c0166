import type { Digest } from '../../base/core/digest.ts'
import { type KeptCopy, keptName } from '../../base/core/kept-image.ts'
import type { KeeperOptions } from './keeper-options.ts'
import { excessForMasking, type Space } from './plan/space.ts'
import { releaseOrder, type SizedCopy } from './plan/value.ts'
import type { KeepRefusals } from './refusals.ts'

/** The time for which a copy may stay readable while it moves to another node, or while its masking is retried. */
const graceMs = 180_000

interface ExposureFacts {
  readonly refusals: Pick<KeepRefusals, 'of'>
  /** The space below the critical limit. A leak weighs more than seconds of disk pressure. */
  readonly spareBytes: () => number
  readonly isChanging: (name: string) => boolean
}

/** The private copies that this node's pods can read, because the node cannot mask them. */
export class Exposures {
  readonly #options: Pick<KeeperOptions, 'local' | 'clock'>
  readonly #facts: ExposureFacts
  /** By `keptName`. `neededBytes` is 0 if masking fails for another reason than disk space. */
  readonly #all = new Map<string, { readonly neededBytes: number; readonly sinceMs: number }>()

  constructor(options: Pick<KeeperOptions, 'local' | 'clock'>, facts: ExposureFacts) {
    this.#options = options
    this.#facts = facts
  }

  get isEmpty(): boolean {
    return this.#all.size === 0
  }

  has(name: string): boolean {
    return this.#all.has(name)
  }

  delete(name: string): void {
    this.#all.delete(name)
  }

  /** Masking copies one blob at a time. Returns the size of the largest one if the disk lacks that space, and otherwise 0. */
  neededBytes(masked: readonly Digest[]): number {
    const largestBytes = Math.max(0, ...this.#unmasked(masked).map(({ sizeBytes }) => sizeBytes))
    return largestBytes > this.#facts.spareBytes() ? largestBytes : 0
  }

  /**
   * Call in each plan of a copy. An exposure lasts through the retries, until the copy is masked.
   * @param masked the blobs that must be masked
   */
  update(copy: KeptCopy, masked: readonly Digest[]): void {
    const [name, neededBytes] = [keptName(copy), this.neededBytes(masked)]
    const isStuck = neededBytes > 0 || this.#facts.refusals.of(copy) !== undefined || this.has(name)
    const sinceMs = this.#all.get(name)?.sinceMs ?? this.#options.clock.monotonicMs()
    if (isStuck && this.#unmasked(masked).length > 0) this.#all.set(name, { neededBytes, sinceMs })
    else this.delete(name)
  }

  /**
   * Returns the copies to delete now. They end only one exposure, because the freed space may suffice to mask the other copies.
   * @param mayGo whether copies can go without a needless loss. An overdue one goes anyway.
   */
  async remedy(
    holdings: readonly SizedCopy[],
    space: Space,
    mayGo: (going: readonly SizedCopy[]) => Promise<boolean>,
  ): Promise<SizedCopy[]> {
    for (const holding of releaseOrder(holdings, space.marginMs)) {
      const name = keptName(holding.copy)
      const exposure = this.#all.get(name)
      // Deleting the source of a running pull would fail that pull, and a running rewrite may end the exposure.
      if (exposure === undefined || holding.isPulled || this.#facts.isChanging(name)) continue
      const { neededBytes, sinceMs } = exposure
      if (this.#options.clock.monotonicMs() - sinceMs >= graceMs) return [holding]
      const going = neededBytes > 0 ? excessForMasking(holding, neededBytes, holdings, space) : []
      if (going.length > 0 && (await mayGo(going))) return going
    }
    return []
  }

  #unmasked(digests: readonly Digest[]) {
    const blobs = digests.flatMap((digest) => this.#options.local.blob(digest) ?? [])
    return blobs.filter(({ isMasked }) => !isMasked)
  }
}
