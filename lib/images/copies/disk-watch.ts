import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { isNotCreatedYet } from '../../adapters/stores/content-folder.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { BlobSource } from '../../base/core/content-store.ts'
import type { DiskUsage } from '../../base/core/disk-space.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { formatSize } from '../../base/core/units.ts'

/** This much free space causes no warning, however large the disk is. */
const enoughBytes = 20 * 2 ** 30
const lowSpaceShare = 0.05
const fullBytes = 2 ** 20
export const imageDiskFix = 'remove unused images (crictl rmi --prune), or enlarge the disk'

export interface WatchedDisk {
  readonly disk: 'data' | 'content' | 'snapshots'
  /** A directory on the disk. */
  readonly path: string
}

export interface DiskSpace extends WatchedDisk {
  readonly freeBytes: number
  readonly sizeBytes: number
  /** Free inodes, or undefined if the file system has no limit. */
  readonly freeFiles: number | undefined
  /** Its share of all inodes. */
  readonly freeInodeShare?: number
  /** Identifies the file system, which two directories may share. */
  readonly device: number
}

/** Returns undefined if the directory is missing or inaccessible. */
export async function diskSpaceOf(watched: WatchedDisk): Promise<DiskSpace | undefined> {
  try {
    // Containerd creates its content directory with the first blob, so a new node has only the parent.
    const isPending = watched.disk === 'content' && (await isNotCreatedYet(watched.path))
    const path = isPending ? dirname(watched.path) : watched.path
    const { bavail, blocks, frsize, files, ffree } = await statfs(path)
    const { dev: device } = await stat(path)
    const freeFiles = files === 0 ? undefined : ffree
    const inodes = files > 0 && { freeInodeShare: ffree / files }
    return {
      ...watched,
      freeBytes: bavail * frsize,
      sizeBytes: blocks * frsize,
      freeFiles,
      ...inodes,
      device,
    }
  } catch {
    return undefined
  }
}

/**
 * A problem for each disk that is full or will be soon.
 * @param deletesCopies whether the node deletes kept copies because its image disk lacks space
 */
export function diskProblems(diskSpaces: readonly DiskSpace[], deletesCopies = false): Problem[] {
  const problems = new Map<number, Problem | undefined>()
  // If both directories share a disk, the advice about images comes first.
  for (const space of diskSpaces.toSorted((a, b) => Number(a.disk === 'data') - Number(b.disk === 'data'))) {
    if (!problems.has(space.device)) problems.set(space.device, problemOf(space, deletesCopies))
  }
  return [...problems.values()].filter((found) => found !== undefined)
}

function problemOf(
  { disk, path, freeBytes, sizeBytes, freeFiles }: DiskSpace,
  deletesCopies: boolean,
): Problem | undefined {
  const [effect, remedy] =
    disk !== 'data'
      ? ['pulls fail', imageDiskFix]
      : ['the node cannot persist its members and catalog', 'free some disk space']
  // A pod measures the snapshots at its own root, whose path would mislead.
  const name = disk === 'snapshots' ? "containerd's snapshots" : path
  if (freeFiles !== undefined && freeFiles < 16)
    return problem('DISK_FULL', `the disk of ${name} has no free inodes (df -i), so ${effect}`, remedy)
  if (freeBytes < fullBytes) return problem('DISK_FULL', `the disk of ${name} is full, so ${effect}`, remedy)
  if (disk === 'content' && deletesCopies) {
    const usage = `${Math.floor(100 * (1 - freeBytes / sizeBytes))} % full, with ${formatSize(freeBytes)} left`
    const setting = `if the kubelet evicts pods only at a higher usage, raise ${advice.key('keepUsed.evictionPercent')}`
    const cause = `the disk of ${name} is ${usage}, so the node deletes its kept copies, and adds none`
    return problem('DISK_LOW', cause, `${remedy}; ${setting}`)
  }
  if (freeBytes >= Math.min(enoughBytes, sizeBytes * lowSpaceShare)) return undefined
  const risk = disk !== 'data' ? 'the pull of a larger image fails' : `when it is full, ${effect}`
  return problem('DISK_LOW', `the disk of ${name} has only ${formatSize(freeBytes)} left; ${risk}`, remedy)
}

/** The data directory, and the content directory if the node reads it directly. */
export function watchedDisks({ dataDir }: NodeConfig, source: BlobSource | undefined): WatchedDisk[] {
  const content = contentPathOf(source)
  return [
    { disk: 'data', path: dataDir },
    ...(content === undefined ? [] : [{ disk: 'content', path: content } as const]),
  ]
}

export const contentPathOf = (source: BlobSource | undefined) =>
  source?.kind === 'containerd' ? source.contentPath : source?.path

function usageOf({ freeBytes, sizeBytes, freeInodeShare }: DiskSpace): DiskUsage {
  return { freeBytes, sizeBytes, ...(freeInodeShare !== undefined && { freeInodeShare }) }
}

const contentSpace = async (path: string | undefined) =>
  path === undefined ? undefined : diskSpaceOf({ disk: 'content', path })

/** Measures the disk of a content directory. Undefined if the node cannot see it. */
export async function diskUsageAt(contentPath: string | undefined): Promise<DiskUsage | undefined> {
  const space = await contentSpace(contentPath)
  return space && usageOf(space)
}

/** Measures the disk of the blobs, for a copy that unpacks nothing. */
export const contentDisk = (source: BlobSource | undefined) => diskUsageAt(contentPathOf(source))

/** Measures the disks of the blobs and of the snapshots, as far as the node can see them. A shared disk appears once. */
export async function imageSpaces(source: BlobSource | undefined): Promise<DiskSpace[]> {
  const adapter =
    source?.kind === 'containerd' && (await import('../../adapters/stores/containerd/snapshot-disk.ts'))
  const path = adapter ? await adapter.snapshotDirectory(source.socket) : undefined
  const [content, snapshots] = await Promise.all([
    contentSpace(contentPathOf(source)),
    path === undefined ? undefined : diskSpaceOf({ disk: 'snapshots', path }),
  ])
  return content && snapshots && isSameDisk(content, snapshots)
    ? [content]
    : [content, snapshots].filter((space) => space !== undefined)
}

/** An overlay has a device number of its own, so only its figures show its disk. Two disks with the same figures need no distinction. */
function isSameDisk(a: DiskSpace, b: DiskSpace): boolean {
  const isClose = (x = 0, y = 0) => Math.abs(x - y) < 0.001
  return (
    a.sizeBytes === b.sizeBytes &&
    (a.device === b.device ||
      (isClose(a.freeBytes / a.sizeBytes, b.freeBytes / b.sizeBytes) &&
        isClose(a.freeInodeShare, b.freeInodeShare)))
  )
}

/** Like `imageSpaces`, for a copy that containerd unpacks. If the node sees only one of the disks, that one stands for both. */
export async function imageDisks(source: BlobSource | undefined): Promise<DiskUsage | undefined> {
  const [first, snapshots] = (await imageSpaces(source)).map(usageOf)
  return first && { ...first, ...(snapshots && { snapshots }) }
}
