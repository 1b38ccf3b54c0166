// The disk space that an image needs, and that a node can spare. Every feature that writes to a disk takes its limit from here.

/** By default, the kubelet starts to delete images and to evict pods at this disk usage. */
export const kubeletDiskPercent = 85

/** Limits on disk usage in percent. */
export interface DiskLimits {
  /** New copies stay below it, apart from the images that the kubelet can collect. */
  readonly admit: number
  /** Copies leave above it. The gap to `admit` prevents a cycle. */
  readonly release: number
  /** Temporary files of a pull stay below it. The kubelet collects only down to `admit`, so a busy node is above that. */
  readonly spool: number
  /** Nothing is written above it, because the kubelet reports disk pressure before it collects images. */
  readonly write: number
  /** An archive that is being imported may reach it. */
  readonly eviction: number
  /** Above it, a pull may fill the disk before the kubelet collects images. */
  readonly critical: number
}

export function diskLimits(evictionPercent = kubeletDiskPercent): DiskLimits {
  return {
    admit: evictionPercent - 5,
    release: evictionPercent - 3,
    spool: evictionPercent - 1,
    write: evictionPercent - 0.5,
    eviction: evictionPercent,
    critical: evictionPercent + (100 - evictionPercent) / 3,
  }
}

/** A compressed layer unpacks to about twice its size. */
const snapshotFactor = 2

/** The kubelet evicts pods when 5 % of the inodes are free. Copies keep the same distance from that as from its limit on bytes. */
const minFreeInodeShare = 0.1
/** Containerd's metadata may grow by this much on a disk that is already above its limit, so that a stored image can still be pinned. */
const metadataBytes = 2 ** 20

/** The file system of a store's blobs. */
export interface DiskUsage {
  readonly freeBytes: number
  readonly sizeBytes: number
  /** From 0 to 1. Absent if the file system has no limit. */
  readonly freeInodeShare?: number
  /** The file system of the unpacked layers, if it is another one. */
  readonly snapshots?: DiskUsage
}

/**
 * Estimates the space for blobs that a node lacks, and for their snapshots.
 * @param unpackedBytes the part of `downloadBytes` that containerd unpacks on this node
 */
export function estimateDiskBytes(downloadBytes: number, unpackedBytes = downloadBytes): number {
  return downloadBytes + snapshotFactor * unpackedBytes
}

/** The bytes of blobs that may still be written. A node that cannot measure its disk has no limit. */
export function spareBytes(disk: DiskUsage | undefined, maxDiskPercent: number): number {
  if (disk === undefined) return Number.MAX_SAFE_INTEGER
  return Math.max(0, Math.floor(disk.freeBytes - disk.sizeBytes * (1 - maxDiskPercent / 100)))
}

/**
 * The space that remains on the fuller disk after blobs and their snapshots are written. Negative if they exceed the limit.
 * @param snapshotBytes by default, an estimate for unpacking all of the blobs
 */
export function bytesLeftAfter(
  disk: DiskUsage | undefined,
  maxDiskPercent: number,
  blobBytes: number,
  snapshotBytes = estimateDiskBytes(0, blobBytes),
): number {
  const leftBytes = spareBytes(disk, maxDiskPercent) - blobBytes
  if (disk?.snapshots === undefined) return leftBytes - snapshotBytes
  return Math.min(leftBytes, spareBytes(disk.snapshots, maxDiskPercent) - snapshotBytes)
}

export const lacksInodes = (disk: DiskUsage | undefined) => (disk?.freeInodeShare ?? 1) < minFreeInodeShare

/** Describes the limit that one of the disks has passed since an earlier measurement, if any. */
export function exceededDisk(
  before: DiskUsage | undefined,
  now: DiskUsage | undefined,
  maxDiskPercent: number,
): string | undefined {
  for (const [name, earlier, disk] of [
    ['image disk', before, now],
    ["disk of containerd's snapshots", before?.snapshots ?? before, now?.snapshots],
  ] as const) {
    if (earlier === undefined || disk === undefined) continue
    const hasGrown =
      spareBytes(earlier, maxDiskPercent) > 0 || disk.freeBytes < earlier.freeBytes - metadataBytes
    if (hasGrown && spareBytes(disk, maxDiskPercent) === 0)
      return `the ${name} became more than ${maxDiskPercent}% full`
    const hasMoreFiles = (disk.freeInodeShare ?? 1) < (earlier.freeInodeShare ?? 1)
    if (hasMoreFiles && lacksInodes(disk) && maxDiskPercent < 100)
      return `the ${name} has less than ${100 * minFreeInodeShare}% of its inodes left (df -i)`
  }
  return undefined
}
