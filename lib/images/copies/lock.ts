import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { StarlingError } from '../../base/core/errors.ts'
import { type DataDirLock, lockDataDir } from '../../base/system/data-dir.ts'

const retryMs = 250

/** The directory that holds the import state and lock. */
export function importDir(dataDir: string): string {
  return join(dataDir, 'import')
}

/** Runs `work` while holding the lock of `lockImports`. */
export async function withImportLock<T>(
  dataDir: string,
  options: Parameters<typeof lockImports>[1],
  work: () => Promise<T>,
): Promise<T> {
  const lock = await lockImports(dataDir, options)
  return Promise.try(work).finally(() => lock.release())
}

/**
 * Acquires the lock that serializes imports between the node and `starling import`, waiting if necessary.
 * @throws StarlingError CONFIG_INVALID, DISK_FULL, or the abort reason of `signal`
 */
export async function lockImports(
  dataDir: string,
  options: { readonly signal?: AbortSignal; readonly onWait?: () => void } = {},
): Promise<DataDirLock> {
  for (let notified = false; ;) {
    options.signal?.throwIfAborted()
    try {
      return await lockDataDir(importDir(dataDir))
    } catch (error) {
      if (!(error instanceof StarlingError && error.code === 'DATA_DIR_LOCKED')) throw error
    }
    if (!notified) options.onWait?.()
    notified = true
    await delay(retryMs, undefined, { signal: options.signal })
  }
}
