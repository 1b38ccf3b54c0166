import { randomUUID } from 'node:crypto'
import { type FileHandle, mkdir, open, rm, statfs } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * The share of the disk that must stay free. By default the kubelet evicts pods below 15%, and its image garbage collection
 * frees only 20%, so a busy node stays between the two.
 */
const freeShare = 0.16

/**
 * Creates a file that disappears when it is closed, even if the process is killed. Undefined unless the disk can spare
 * `neededBytes`.
 * @throws a system error
 */
export async function createUnlinkedFile(
  directory: string,
  neededBytes: number,
): Promise<FileHandle | undefined> {
  await mkdir(directory, { recursive: true, mode: 0o700 })
  // Blocks are counted in `frsize`, which older versions of Node.js do not report.
  const { bavail, blocks, bsize, frsize = bsize } = await statfs(directory)
  if ((bavail - blocks * freeShare) * frsize < neededBytes) return undefined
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
