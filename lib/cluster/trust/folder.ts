import { randomUUID } from 'node:crypto'
import { lstat, mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { syncFolder } from '../../base/system/replace-file.ts'

/** File contents by name. Files marked `secret` are written with mode 0600. */
export type FolderContent = Readonly<Record<string, { readonly text: string; readonly secret: boolean }>>

/** Truncation length that keeps temporary directory names within the file system's 255-byte limit. */
const maxShownLength = 200

/** @throws StarlingError DISK_FULL, TRUST_FILE_INVALID */
export async function makeParentFolder(dir: string): Promise<void> {
  await mkdir(dir, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
    throw folderError(dir, error)
  })
}

/**
 * Whether a path exists, even as a dangling symlink.
 * @throws StarlingError TRUST_FILE_INVALID
 */
export async function exists(path: string): Promise<boolean> {
  try {
    await lstat(path)
    return true
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return false
    throw folderError(path, error)
  }
}

/**
 * Atomically creates DIR/NAME (mode 0700) with its files, by syncing and renaming a temporary directory. A crash leaves
 * either the complete directory or none. Existing files are never overwritten.
 * @throws StarlingError DISK_FULL, TRUST_FILE_INVALID
 */
export async function writeFolder(dir: string, name: string, content: FolderContent): Promise<void> {
  const target = join(dir, name)
  const temporary = join(dir, `.${name.slice(0, maxShownLength)}-${randomUUID()}`)
  try {
    await mkdir(temporary, { mode: 0o700 })
    for (const [file, { text, secret }] of Object.entries(content)) {
      await writeFile(join(temporary, file), text, { mode: secret ? 0o600 : 0o644, flag: 'wx', flush: true })
    }
    await syncFolder(temporary)
    // Renaming onto a non-empty directory fails, so only one of two concurrent runs succeeds.
    await rename(temporary, target)
    await syncFolder(dir)
  } catch (error) {
    await rm(temporary, { recursive: true, force: true }).catch(() => undefined)
    throw folderError(target, error)
  }
}

/** Converts a file system error on a trust directory to a user-facing error. */
export function folderError(path: string, cause: unknown): StarlingError {
  const code = systemErrorCode(cause) ?? 'unknown error'
  const position = { file: path }
  if (code === 'ENOSPC' || code === 'EDQUOT') {
    const hint = 'free some disk space and try again; no partial files were left'
    return new StarlingError('DISK_FULL', 'not enough disk space for the trust files', {
      hint,
      position,
      cause,
    })
  }
  const known: Record<string, readonly [message: string, hint: string]> = {
    ENOTEMPTY: ['another process has just created the directory', 'try again'],
    EEXIST: ['the path already exists', 'choose another directory'],
    ENOTDIR: ['a component of the path is not a directory', 'choose another directory'],
    EACCES: ['this user has no permission to write to the directory', 'choose another directory or user'],
    EPERM: ['this user has no permission to write to the directory', 'choose another directory or user'],
    EROFS: ['the file system is read-only', 'choose another directory'],
    ENAMETOOLONG: ['the path is too long', 'choose another directory'],
  }
  const [message, hint] = known[code] ?? [`cannot write to the directory (${code})`, 'check the path']
  return new StarlingError('TRUST_FILE_INVALID', message, { hint, position, cause })
}
