// Decides which copies fit on a node, and which go first.

import type { Digest } from '../../../base/core/digest.ts'
import { type DiskLimits, type DiskUsage, spareBytes } from '../../../base/core/disk-space.ts'
import type { StoredBlob } from '../../../base/core/image-writer.ts'
import type { KeepReason } from '../../../base/core/kept-image.ts'
import { lesserThan, releaseOrder, type SizedCopy } from './value.ts'

/** The owners of a store's blobs, apart from kept copies. */
export interface BlobOwners {
  /** The blobs of the images that the kubelet cannot collect. Keeping them takes no space. */
  readonly fixed: ReadonlySet<Digest>
  /** The other images' blobs, each with the size that a collection would free now. */
  readonly collectable: ReadonlyMap<Digest, number>
  /** The node has pods, which a kubelet could evict. */
  readonly hasKubelet: boolean
  isStored(digest: Digest): boolean
}

export interface Space extends BlobOwners {
  readonly disk: DiskUsage | undefined
  readonly limits: DiskLimits
  /** False before the first listing of the containers, and after a failed one. */
  readonly isUseKnown: boolean
  readonly budgetBytes: Readonly<Record<KeepReason, number>>
  readonly maxCopies: number
  /** Two last uses within this time may both stand for an image that is running now. */
  readonly marginMs: number
}

export function distinctBytes(blobs: Iterable<StoredBlob>): number {
  const sizes = new Map(Array.from(blobs, ({ digest, sizeBytes }) => [digest, sizeBytes]))
  return sizes.values().reduce((sum, bytes) => sum + bytes, 0)
}

/** The space that a changing set of copies takes. A blob counts once, however many copies have it. */
class Ledger {
  /** The blobs that would be gone after a collection, if they were not kept. */
  lastingBytes = 0
  /** Those of them that no other image has even now. */
  exclusiveBytes = 0
  /** The blobs that have yet to be downloaded. */
  #awaitedBytes = 0
  readonly #budgetedBytes = { use: 0, rule: 0 }
  /** The number of copies that have each blob. */
  readonly #owners = new Map<Digest, Record<KeepReason, number>>()
  readonly #space: Space
  /** The disk usage without any copy, before and after a collection. */
  readonly #otherBytes: { readonly now: number; readonly collected: number }
  #count = 0

  constructor(holdings: readonly SizedCopy[], space: Space) {
    this.#space = space
    for (const holding of holdings) this.add(holding, 1)
    const { disk, collectable } = space
    const now = (disk ? disk.sizeBytes - disk.freeBytes : 0) - this.exclusiveBytes + this.#awaitedBytes
    // A snapshot is at least as large as its layer. A higher estimate could release copies too late.
    const collected = now - 2 * collectable.values().reduce((sum, bytes) => sum + bytes, 0)
    this.#otherBytes = { now, collected }
  }

  add({ copy: { reason }, blobs }: SizedCopy, change: 1 | -1): void {
    const { fixed, collectable, isStored } = this.#space
    // Only a blob's first and last owner change a sum.
    const edge = change === 1 ? 1 : 0
    this.#count += change
    for (const { digest, sizeBytes } of blobs) {
      const owners = this.#owners.getOrInsert(digest, { use: 0, rule: 0 })
      const bytes = change * sizeBytes
      owners[reason] += change
      if (owners[reason] === edge) this.#budgetedBytes[reason] += bytes
      if (owners.use + owners.rule !== edge || fixed.has(digest)) continue
      this.lastingBytes += bytes
      if (!collectable.has(digest)) this.exclusiveBytes += bytes
      if (!isStored(digest)) this.#awaitedBytes += bytes
    }
  }

  /** The bytes that copies may take below a limit, before or after a collection. */
  limitBytes(limit: keyof DiskLimits, when: 'now' | 'collected'): number {
    const { disk, limits } = this.#space
    return spareBytes(disk && { ...disk, freeBytes: disk.sizeBytes - this.#otherBytes[when] }, limits[limit])
  }

  isWithinBudget(reason: KeepReason): boolean {
    const { maxCopies, budgetBytes } = this.#space
    return this.#count <= maxCopies && this.#budgetedBytes[reason] <= budgetBytes[reason]
  }

  /** Removes the first of `order` until the rest fits, and then restores those that made no difference. Undefined if it never fits. */
  shrink(order: readonly SizedCopy[], fits: () => boolean): SizedCopy[] | undefined {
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

/** Whether a disk is too full to wait for the kubelet's collection, or for any unknown fact. */
export const isCritical = (disk: DiskUsage | undefined, { critical }: DiskLimits) =>
  spareBytes(disk, critical) === 0

/** Whether the disk is above a limit at which `excess` deletes copies. That stays true after the last one is gone. */
export function isDiskShort(holdings: readonly SizedCopy[], space: Space): boolean {
  if (isCritical(space.disk, space.limits)) return true
  const ledger = new Ledger(holdings, space)
  return space.isUseKnown && ledger.limitBytes('release', 'collected') < Math.max(1, ledger.lastingBytes)
}

/**
 * Returns the copies that this node must delete to make space for `added`, or undefined if `added` does not fit. If another node that
 * keeps the added image is absent (`isUnsure`), that node may return with its copy, and `added` would then have been unnecessary. Such
 * a copy therefore never displaces the cluster's last copy of another image.
 */
export function admit(
  added: SizedCopy,
  holdings: readonly SizedCopy[],
  space: Space,
): SizedCopy[] | undefined {
  const ledger = new Ledger(holdings, space)
  const maxLastingBytes = Math.max(ledger.lastingBytes, ledger.limitBytes('admit', 'collected'))
  const maxExclusiveBytes = Math.max(ledger.exclusiveBytes, ledger.limitBytes('write', 'now'))
  const fits = () => ledger.isWithinBudget(added.copy.reason) && ledger.lastingBytes <= maxLastingBytes
  ledger.add(added, 1)
  const lesser = lesserThan(added, space.isUseKnown && !fits() ? holdings : [], space.marginMs).filter(
    ({ role, isUnsure, isPulled, isIrreplaceable }) =>
      role !== 'last' || !(isIrreplaceable || isPulled || isUnsure || added.isUnsure),
  )
  const displaced = ledger.shrink(lesser, fits)
  return ledger.exclusiveBytes <= maxExclusiveBytes ? displaced : undefined
}

/**
 * The copies that a node should not have, by the treatment of a last copy among them:
 *
 * - `urgent`: it goes immediately, because a pull could fail or the kubelet is about to evict pods.
 * - `overBudget`: it moves to another node, and goes if none has space.
 * - `pressed`: it moves to another node, and stays if none has space.
 */
export function excess(
  holdings: readonly SizedCopy[],
  space: Space,
): Record<'urgent' | 'overBudget' | 'pressed', SizedCopy[]> {
  // If a running pull reads from the cluster's last copy of an image, deleting that copy would fail the pull. It would also free no
  // space for long, because the pull stores the same layers.
  const mayGo = ({ isPulled, role }: SizedCopy) => !isPulled || role !== 'last'
  const left = new Set(releaseOrder(holdings, space.marginMs).filter(mayGo))
  const ledger = new Ledger([...left], space)
  const take = (fits: () => boolean) =>
    (ledger.shrink([...left], fits) ?? []).filter((one) => left.delete(one))
  const isBelow = (limit: keyof DiskLimits) => ledger.lastingBytes <= ledger.limitBytes(limit, 'collected')
  const isPressed = !isBelow('release')
  // A running pull needs an unknown amount of space. On a critically full disk, the node therefore deletes copies down to the lower
  // limit `admit`, and not only until the disk is no longer critical.
  const urgent = isCritical(space.disk, space.limits)
    ? take(() => ledger.exclusiveBytes <= ledger.limitBytes('admit', 'now'))
    : []
  if (!space.isUseKnown) return { urgent, overBudget: [], pressed: [] }
  return {
    urgent: [...urgent, ...take(() => !space.hasKubelet || isBelow('write'))],
    overBudget: take(() => ledger.isWithinBudget('use') && ledger.isWithinBudget('rule')),
    pressed: take(() => !isPressed || isBelow('admit')),
  }
}

/**
 * The copies that a node gives up because it lacks `neededBytes` to mask a private one. That copy itself goes, unless it is the last
 * one, and copies that other nodes keep too can free the space.
 */
export function excessForMasking(
  exposed: SizedCopy,
  neededBytes: number,
  holdings: readonly SizedCopy[],
  space: Space,
): SizedCopy[] {
  if (exposed.role !== 'last') return [exposed]
  const ledger = new Ledger(holdings, space)
  const redundant = releaseOrder(holdings, space.marginMs).filter(({ role }) => role !== 'last')
  const fits = () => ledger.exclusiveBytes + neededBytes <= ledger.limitBytes('critical', 'now')
  return ledger.shrink(redundant, fits) ?? [exposed]
}
