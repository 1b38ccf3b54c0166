import { chmod, link, mkdir, open, rename, rm, rmdir, symlink, unlink } from 'node:fs/promises'
import { dirname } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { syncFolder } from '../../base/system/replace-file.ts'

/** Individual file system operations, so that tests can simulate a crash between any two. */
export interface HostsDisk {
  /** Creates a directory and its parents, which every user can read. */
  makeFolder(path: string): Promise<void>
  /** Lets every user read a directory. */
  openFolder(path: string): Promise<void>
  /** Creates a file exclusively with this mode, and fsyncs it. */
  writeNew(path: string, text: string, mode: number): Promise<void>
  /** Creates a hard link. */
  link(from: string, to: string): Promise<void>
  symlink(text: string, path: string): Promise<void>
  rename(from: string, to: string): Promise<void>
  removeFile(path: string): Promise<void>
  removeTree(path: string): Promise<void>
  /** Removes the directory if it is empty. */
  removeEmpty(path: string): Promise<void>
  /** Fsyncs a directory. */
  sync(path: string): Promise<void>
  /** Waits until a pull that has read an earlier hosts.toml has also read its TLS files. */
  settle(): Promise<void>
}

/** Containerd reads those files right after hosts.toml, within milliseconds unless the node is overloaded. */
const settleMs = 500

export const nodeHostsDisk: HostsDisk = {
  async makeFolder(path) {
    try {
      await mkdir(path)
    } catch (error) {
      if (systemErrorCode(error) !== 'ENOENT') throw error
      // `recursive` would report ENOENT instead of EROFS on a read-only file system.
      await nodeHostsDisk.makeFolder(dirname(path))
      await mkdir(path)
    }
    await nodeHostsDisk.openFolder(path)
  },
  openFolder: (path) => chmod(path, 0o755),
  async writeNew(path, text, mode) {
    await using handle = await open(path, 'wx', 0o600)
    await handle.writeFile(text)
    // chmod is not subject to the umask.
    await handle.chmod(mode)
    await handle.sync()
  },
  link,
  symlink,
  rename,
  removeFile: unlink,
  removeTree: (path) => rm(path, { recursive: true, force: true }),
  async removeEmpty(path) {
    await rmdir(path).catch((error: unknown) => {
      if (!['ENOTEMPTY', 'EEXIST', 'ENOENT'].includes(systemErrorCode(error) ?? '')) throw error
    })
  },
  sync: syncFolder,
  settle: () => delay(settleMs),
}

/** Converts a file system error into a user-facing error with a hint. */
export function diskError(error: unknown, file: string): StarlingError {
  if (error instanceof StarlingError) return error
  const system = systemErrorCode(error)
  const full = system === 'ENOSPC' || system === 'EDQUOT'
  const hints: Readonly<Record<string, string>> = {
    EACCES: 'run as root',
    EPERM: 'run as root',
    EROFS:
      'the file system is read-only for this process: add the directory to ReadWritePaths in the systemd unit, mount it writable, or change certsDir',
    ENOTDIR: 'a component of the path is not a directory; correct certsDir',
    ENOSPC: 'free some disk space and retry',
    EDQUOT: 'free some disk space and retry',
  }
  const hint = hints[system ?? ''] ?? 'fix the file system error and retry'
  const message = `cannot update the directory (${system ?? String(error)})`
  return new StarlingError(full ? 'DISK_FULL' : 'CONFIG_INVALID', message, {
    hint,
    position: { file },
    cause: error,
  })
}
