import { spawnSync } from 'node:child_process'
import { existsSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { mkdir, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onEarlyExit, runOrFail } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const sizeBytes = 8 * 2 ** 30
/** The kernel writes the page cache back in the root cgroup, so only a limit there applies to buffered writes. */
const limitFile = '/sys/fs/cgroup/blkio/blkio.throttle.write_bps_device'

export interface BlockDevice extends AsyncDisposable {
  /** The mount point. */
  readonly path: string
  /**
   * Flushes the device, and limits its writes until the result is disposed.
   * @param cacheBytes the unwritten data from which writers block
   */
  limit(bytesPerSecond: number, cacheBytes: number): Promise<Disposable>
}

/** A new loop device with ext4, which one node has to itself. It needs root and cgroup v1. */
export async function blockDevice(): Promise<BlockDevice> {
  if (!existsSync(limitFile)) throw new Error('this benchmark needs the blkio controller of cgroup v1')
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('disk')).path
  const [image, path] = [join(dir, 'image'), join(dir, 'm')]
  await mkdir(path)
  await writeFile(image, '')
  await truncate(image, sizeBytes)
  await runOrFail('mkfs.ext4', ['-q', '-E', 'lazy_itable_init=0,lazy_journal_init=0', image])
  await runOrFail('mount', ['-o', 'loop', image, path])
  undo.use(untilExit(() => spawnSync('umount', ['--lazy', path])))
  const { dev } = statSync(path)
  const id = `${(dev >> 8) & 0xfff}:${(dev & 0xff) | ((dev >> 12) & 0xfff00)}`
  const cleanup = undo.move()
  return {
    path,
    async limit(bytesPerSecond, cacheBytes) {
      await runOrFail('sync', ['--file-system', path])
      const cacheFile = (name: string) => `/sys/class/bdi/${id}/${name}`
      const before = ['strict_limit', 'min_ratio_fine', 'max_ratio_fine'].map((name) => ({
        file: cacheFile(name),
        value: readFileSync(cacheFile(name), 'utf8'),
      }))
      writeFileSync(cacheFile('strict_limit'), '1')
      // Without a minimum, the device's share of the cache depends on its recent writes.
      for (const name of ['max_bytes', 'min_bytes']) writeFileSync(cacheFile(name), String(cacheBytes))
      writeFileSync(limitFile, `${id} ${bytesPerSecond}`)
      // The kernel keeps these settings for the next user of the device.
      return untilExit(() => {
        writeFileSync(limitFile, `${id} 0`)
        for (const { file, value } of before) writeFileSync(file, value)
      })
    },
    [Symbol.asyncDispose]: () => cleanup.disposeAsync(),
  }
}

/** Runs `end` on disposal or on an early exit. */
function untilExit(end: () => void): Disposable {
  const forget = onEarlyExit(end)
  return {
    [Symbol.dispose]() {
      forget()
      end()
    },
  }
}
