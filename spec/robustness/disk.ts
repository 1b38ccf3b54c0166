import { spawnSync } from 'node:child_process'
import { mkdir, rm, statfs, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { systemErrorCode } from '../../lib/base/core/errors.ts'
import { eventually } from '../support/eventually.ts'
import { onEarlyExit, runOrFail } from '../support/processes.ts'

const diskBytes = 2 ** 30
/** Linux refuses to shrink a tmpfs below its usage, which grows during a pull. */
const marginBytes = 2 * 2 ** 20

/** Mounts a separate file system, so that a fault can fill it without affecting the host. */
export async function mountDisk(
  path: string,
  undo: AsyncDisposableStack,
  sizeBytes = diskBytes,
): Promise<void> {
  await mkdir(path, { recursive: true })
  await runOrFail('mount', ['-t', 'tmpfs', '-o', `size=${sizeBytes},mode=0700`, 'tmpfs', path])
  const unmount = () => void spawnSync('umount', ['--lazy', path])
  const forget = onEarlyExit(unmount)
  undo.defer(() => {
    unmount()
    forget()
  })
}

/** Shrinks a disk from `mountDisk` and fills the remaining space. */
export async function fillDisk(path: string, repair: AsyncDisposableStack): Promise<void> {
  const resize = (sizeBytes: number) => runOrFail('mount', ['-o', `remount,size=${sizeBytes}`, path])
  const shrink = async () => {
    const { blocks, bfree, bsize } = await statfs(path)
    return resize((blocks - bfree) * bsize + marginBytes)
  }
  await eventually(shrink, { what: `shrinking ${path}` })
  const filler = join(path, 'filler')
  repair.defer(() => resize(diskBytes).then(() => rm(filler, { force: true })))
  await writeFile(filler, Buffer.alloc(2 * marginBytes)).catch((error: unknown) => {
    if (systemErrorCode(error) !== 'ENOSPC') throw error
  })
}
