import { randomUUID } from 'node:crypto'
import { open, rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'

/**
 * Replaces a file only with a complete archive, because it may be in a watched images directory. Only its owner can read it.
 * @throws StarlingError DISK_FULL, USAGE, and the errors of `data`
 */
export async function saveArchive(
  path: string,
  data: AsyncIterable<Uint8Array>,
  signal?: AbortSignal,
): Promise<void> {
  const partial = join(dirname(path), `.starling-export.${randomUUID()}`)
  try {
    const file = await open(partial, 'wx', 0o600)
    await pipeline(data, file.createWriteStream({ flush: true }), { signal })
    await rename(partial, path)
  } catch (cause) {
    await rm(partial).catch(() => {})
    signal?.throwIfAborted()
    const code = cause instanceof StarlingError ? undefined : systemErrorCode(cause)
    if (code === undefined) throw cause
    throw new StarlingError(code === 'ENOSPC' ? 'DISK_FULL' : 'USAGE', `cannot write ${path}: ${code}`, {
      hint: 'select a writable directory with enough disk space',
      cause,
    })
  }
}
