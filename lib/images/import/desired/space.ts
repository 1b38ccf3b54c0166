// The blobs of a build, and the disk space that they need on one node.

import { type Build, buildFor } from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { bytesLeftAfter, type DiskUsage, estimateDiskBytes } from '../../../base/core/disk-space.ts'

export interface BuildBlob {
  readonly digest: Digest
  readonly sizeBytes: number
  /** The platforms that use the blob. Empty if all do. */
  readonly platforms: readonly string[]
  /** A copy is complete without it: a non-distributable layer, or a part of an attestation or of one of several variants. */
  readonly isOptional: boolean
}

/** The platform of a build that a machine runs. Undefined if it runs none, or if the build has no platforms. */
export function platformFor({ platforms }: Pick<Build, 'platforms'>, machine: string): string | undefined {
  const each = platforms.map((one) => ({ platforms: [one] }))
  return buildFor(each, machine)?.platforms[0]
}

/** Selects the blobs of one platform, or all of them if it is undefined. */
export function blobsOf(blobs: readonly BuildBlob[], platform: string | undefined): BuildBlob[] {
  return blobs.filter(
    ({ platforms }) => platform === undefined || platforms.length === 0 || platforms.includes(platform),
  )
}

/** Stands in for the blobs of a build whose manifests have not been read. */
export function asOneBlob({ digest, sizeBytes }: Build): BuildBlob[] {
  return [{ digest, sizeBytes, platforms: [], isOptional: false }]
}

/** Plans a node's downloads against its disk. A blob counts once, however many builds contain it. */
export class DiskBudget {
  readonly #machine: string
  readonly #disk: DiskUsage | undefined
  readonly #isStored: (digest: Digest) => boolean
  readonly #planned = new Set<Digest>()
  #plannedBlobBytes = 0
  #plannedSnapshotBytes = 0

  constructor(machine: string, disk: DiskUsage | undefined, isStored: (digest: Digest) => boolean) {
    this.#machine = machine
    this.#disk = disk
    this.#isStored = isStored
  }

  /** The space for a copy, including the snapshots of the platform that this node runs. */
  neededBytes(build: Build, blobs: readonly BuildBlob[]): number {
    return this.#missingBytes(blobs) + this.#snapshotBytes(build, blobs)
  }

  /** The space that remains below the build's disk limit after a copy. Negative if the copy exceeds that limit. */
  leftBytes(build: Build, blobs: readonly BuildBlob[]): number {
    return this.#leftAfter(build.maxDiskPercent, this.#missingBytes(blobs), this.#snapshotBytes(build, blobs))
  }

  /**
   * Whether a copy fits. The disk limit applies only to extra copies.
   * @param isUpdate the node has the tag, so it must download its own platform anyway, as a pull would
   */
  fits(build: Build, blobs: readonly BuildBlob[], isUpdate: boolean): boolean {
    if (!isUpdate) return this.leftBytes(build, blobs) >= 0
    // A snapshot is at least as large as its layer, so an update is never refused where a pull would succeed.
    const ownBytes = this.#missingBytes(this.#unpacked(build, blobs))
    return (
      this.#leftAfter(this.limitPercent(build, blobs, isUpdate), this.#missingBytes(blobs), ownBytes) >= 0
    )
  }

  /** The disk usage that a copy may reach. See `fits`. */
  limitPercent(build: Build, blobs: readonly BuildBlob[], isUpdate: boolean): number {
    const isOwn = this.#missingBytes(blobs) === this.#missingBytes(this.#unpacked(build, blobs))
    return isUpdate && isOwn ? 100 : build.maxDiskPercent
  }

  reserve(build: Build, blobs: readonly BuildBlob[]): void {
    this.#plannedBlobBytes += this.#missingBytes(blobs)
    this.#plannedSnapshotBytes += this.#snapshotBytes(build, blobs)
    for (const { digest } of blobs) this.#planned.add(digest)
  }

  /** A copy that needs no space fits even if the planned ones do not. */
  #leftAfter(maxDiskPercent: number, blobBytes: number, snapshotBytes: number): number {
    const [allBlobs, allSnapshots] = [
      this.#plannedBlobBytes + blobBytes,
      this.#plannedSnapshotBytes + snapshotBytes,
    ]
    return Math.max(
      bytesLeftAfter(this.#disk, maxDiskPercent, allBlobs, allSnapshots),
      0 - blobBytes - snapshotBytes,
    )
  }

  #snapshotBytes(build: Build, blobs: readonly BuildBlob[]): number {
    return estimateDiskBytes(0, this.#missingBytes(this.#unpacked(build, blobs)))
  }

  #unpacked(build: Build, blobs: readonly BuildBlob[]): readonly BuildBlob[] {
    return buildFor([build], this.#machine) ? blobsOf(blobs, platformFor(build, this.#machine)) : []
  }

  #missingBytes(blobs: readonly BuildBlob[]): number {
    const isPresent = (digest: Digest) => this.#planned.has(digest) || this.#isStored(digest)
    return blobs.reduce((sum, { digest, sizeBytes }) => (isPresent(digest) ? sum : sum + sizeBytes), 0)
  }
}
