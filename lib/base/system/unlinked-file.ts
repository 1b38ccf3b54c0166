import { randomUUID } from 'node:crypto'
import { type FileHandle, mkdir, open, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'
import { diskLimits, spareBytes } from '../core/disk-space.ts'

/**
 * Creates a file that disappears when it is closed, even if the process is killed. Undefined unless the disk can spare
 * `neededBytes`.
 * @throws a system error
 */
export async function createUnlinkedFile(
  directory: string,
  neededBytes: number,
  limits = diskLimits(),
): Promise<FileHandle | undefined> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  // Blocks are counted in `frsize`. `bsize` is only the preferred size of a transfer.
  const { bavail, blocks, frsize } = await statfs(directory)
  const disk = { freeBytes: bavail * frsize, sizeBytes: blocks * frsize }
  if (spareBytes(disk, limits.spool) < neededBytes) return undefined
  const path = join(directory, `copy.${randomUUID()}`)
  const file = await open(path, 'wx+', 0o600)
  try {
    await rm(path)
    return file
  } catch (error) {
    await file.close()
    throw error
  }
}
