// Decides which copies fit on a node, and which go first.

import {
  type DiskUsage,
  defaultMaxDiskPercent,
  kubeletDiskPercent,
  spareBytes,
} from '../../copies/plan/disk-space.ts'
import type { Digest } from '../../core/digest.ts'
import type { StoredBlob } from '../../core/image-writer.ts'
import type { KeepReason, KeptCopy } from '../../core/kept-image.ts'

/**
 * Limits on disk usage in percent. `admit` and `release` exclude the images that the kubelet can collect, and the gap between them
 * prevents a cycle. `write` includes those images, because the kubelet reports disk pressure before it collects them.
 */
export const diskPercent = {
  admit: defaultMaxDiskPercent,
  release: defaultMaxDiskPercent + 2,
  write: kubeletDiskPercent - 0.5,
} as const
/** Limits a node's memory, and the time of one decision. */
export const maxCopies = 2000

export interface SizedCopy {
  readonly copy: KeptCopy
  readonly blobs: readonly StoredBlob[]
  /** The cluster has enough copies without this one. */
  readonly isSurplus: boolean
}

/** The owners of a store's blobs, apart from kept copies. */
export interface BlobOwners {
  /** The blobs of the images that the kubelet cannot collect. Keeping them takes no space. */
  readonly fixed: ReadonlySet<Digest>
  /** The other images' blobs, each with the size that a collection would free now. */
  readonly collectable: ReadonlyMap<Digest, number>
  isStored(digest: Digest): boolean
}

export interface Space extends BlobOwners {
  readonly disk: DiskUsage | undefined
  readonly budgetBytes: Readonly<Record<KeepReason, number>>
  /** Two last uses within this time may both stand for an image that is running now. */
  readonly marginMs: number
}

/** Sums the sizes of distinct blobs. */
class BlobSum {
  bytes = 0
  readonly #counts = new Map<Digest, number>()

  add({ digest, sizeBytes }: StoredBlob, change: 1 | -1): void {
    const before = this.#counts.get(digest) ?? 0
    this.#counts.set(digest, before + change)
    if (before === 0 || before + change === 0) this.bytes += change * sizeBytes
  }
}

export function distinctBytes(blobs: Iterable<StoredBlob>): number {
  const sum = new BlobSum()
  for (const blob of blobs) sum.add(blob, 1)
  return sum.bytes
}

/** The space that a changing set of copies takes. */
class Ledger {
  /** The blobs that would be gone after a collection, if they were not kept. */
  readonly lasting = new BlobSum()
  /** Those of them that no other image has even now. */
  readonly exclusive = new BlobSum()
  readonly #budgeted = { use: new BlobSum(), rule: new BlobSum() }
  readonly #space: Space
  /** The disk usage without any copy, before and after a collection. */
  readonly #otherBytes: { readonly now: number; readonly collected: number }
  #count = 0

  constructor(holdings: readonly SizedCopy[], space: Space) {
    this.#space = space
    for (const holding of holdings) this.add(holding, 1)
    const { disk, collectable, isStored } = space
    const awaited = holdings.flatMap(({ blobs }) => blobs.filter(({ digest }) => !isStored(digest)))
    const now = (disk ? disk.sizeBytes - disk.freeBytes : 0) - this.exclusive.bytes + distinctBytes(awaited)
    // A snapshot is at least as large as its layer. A higher estimate could release copies too late.
    const collected = now - 2 * collectable.values().reduce((sum, bytes) => sum + bytes, 0)
    this.#otherBytes = { now, collected }
  }

  add({ copy, blobs }: SizedCopy, change: 1 | -1): void {
    this.#count += change
    for (const blob of blobs) {
      this.#budgeted[copy.reason].add(blob, change)
      if (this.#space.fixed.has(blob.digest)) continue
      this.lasting.add(blob, change)
      if (!this.#space.collectable.has(blob.digest)) this.exclusive.add(blob, change)
    }
  }

  /** The bytes that copies may take below a limit. */
  limitBytes(limit: keyof typeof diskPercent): number {
    const { disk } = this.#space
    const otherBytes = this.#otherBytes[limit === 'write' ? 'now' : 'collected']
    return spareBytes(disk && { ...disk, freeBytes: disk.sizeBytes - otherBytes }, diskPercent[limit])
  }

  /** Removes the first of `order` until the rest fits, and then restores those that made no difference. Undefined if it never fits. */
  shrink(order: readonly SizedCopy[], maxLastingBytes: number): SizedCopy[] | undefined {
    const { budgetBytes } = this.#space
    const fits = () =>
      this.#count <= maxCopies &&
      this.lasting.bytes <= maxLastingBytes &&
      this.#budgeted.use.bytes <= budgetBytes.use &&
      this.#budgeted.rule.bytes <= budgetBytes.rule
    const removed: SizedCopy[] = []
    for (const holding of order) {
      if (fits()) break
      this.add(holding, -1)
      removed.push(holding)
    }
    if (!fits()) return undefined
    return removed.reverse().filter((holding) => {
      this.add(holding, 1)
      if (fits()) return false
      this.add(holding, -1)
      return true
    })
  }
}

const ranks = { surplus: 0, olderBuild: 1, newestBuild: 2, rule: 3 } as const

/** Sorts copies in the order of their release. A repository's newest build is the last to appear among those used most recently. */
function releaseOrder(holdings: readonly SizedCopy[], marginMs: number) {
  const repositories = Map.groupBy(holdings, ({ copy }) => `${copy.registry}/${copy.repository}`)
  return [...repositories.values()]
    .flatMap((builds) => {
      const lastMs = Math.max(...builds.map(({ copy }) => copy.lastUsedMs))
      const newest = builds
        .filter(({ copy }) => copy.lastUsedMs + marginMs >= lastMs)
        .reduce((a, b) => (b.copy.sinceMs > a.copy.sinceMs ? b : a))
      return builds.map((holding) => {
        const { digest, reason, lastUsedMs } = holding.copy
        const build = digest === newest.copy.digest ? 'newestBuild' : 'olderBuild'
        const rank = ranks[holding.isSurplus ? 'surplus' : reason === 'rule' ? reason : build]
        return { holding, rank, lastUsedMs }
      })
    })
    .sort((a, b) => a.rank - b.rank || a.lastUsedMs - b.lastUsedMs)
}

/**
 * Returns the copies that must go to make space for another, or undefined if it does not fit. Only a clearly more valuable copy
 * displaces one, so the displaced copy cannot return the favour.
 */
export function admit(
  added: SizedCopy,
  holdings: readonly SizedCopy[],
  space: Space,
): SizedCopy[] | undefined {
  const ledger = new Ledger(holdings, space)
  const maxLastingBytes = Math.max(ledger.lasting.bytes, ledger.limitBytes('admit'))
  const maxExclusiveBytes = Math.max(ledger.exclusive.bytes, ledger.limitBytes('write'))
  const order = releaseOrder([...holdings, added], space.marginMs)
  const own = order.find(({ holding }) => holding === added)?.rank ?? ranks.surplus
  const lesser = order.flatMap(({ holding, rank, lastUsedMs }) =>
    rank < own || (rank === own && lastUsedMs + space.marginMs < added.copy.lastUsedMs) ? holding : [],
  )
  ledger.add(added, 1)
  const displaced = ledger.shrink(lesser, maxLastingBytes)
  return ledger.exclusive.bytes <= maxExclusiveBytes ? displaced : undefined
}

/** Returns the copies that exceed a budget, or that would soon make the kubelet evict pods. */
export function excess(holdings: readonly SizedCopy[], space: Space): SizedCopy[] {
  const ledger = new Ledger(holdings, space)
  const isPressed = ledger.lasting.bytes > ledger.limitBytes('release')
  const order = releaseOrder(holdings, space.marginMs).map(({ holding }) => holding)
  return ledger.shrink(order, isPressed ? ledger.limitBytes('admit') : Infinity) ?? order
}
