import { mkdir, open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { advice } from '../../base/core/advice.ts'
import { describeError, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import type { Logger } from '../../base/core/ports.ts'
import { replaceFile, syncFolder } from '../../base/system/replace-file.ts'

/** Persists this node's last epoch, so that a restart uses a higher one. */
export interface EpochStore {
  /** Returns 0 if no epoch is stored. */
  load(): Promise<number>
  /**
   * Resolves once the epoch is durable.
   * @throws StarlingError CONFIG_INVALID
   */
  save(epoch: number): Promise<void>
}

const maxFileBytes = 64

/**
 * Stores the epoch as a decimal line in the file `catalog-epoch` of the data directory. A corrupt file is logged and
 * treated as absent, because the last epoch can be recovered from peers.
 */
export function createEpochFile(dataDir: string, logger: Logger): EpochStore {
  const path = join(dataDir, 'catalog-epoch')
  return {
    async load() {
      let text: string
      try {
        await using file = await open(path, 'r')
        const { buffer, bytesRead } = await file.read(Buffer.alloc(maxFileBytes), 0, maxFileBytes, 0)
        text = buffer.toString('latin1', 0, bytesRead)
      } catch (error) {
        if (systemErrorCode(error) === 'ENOENT') return 0
        throw unusable(path, 'cannot be read', error)
      }
      const epoch = /^\d{1,15}\n?$/.test(text) ? Number(text) : 0
      if (epoch === 0)
        logger.warn({ path }, 'the catalog epoch file is corrupt; recovering the epoch from peers')
      return epoch
    },
    async save(epoch) {
      try {
        await mkdir(dataDir, { recursive: true, mode: 0o700 })
        await replaceFile(path, `${epoch}\n`)
        await syncFolder(dirname(path))
      } catch (error) {
        if (systemErrorCode(error) === 'ENOSPC') {
          // If a restart reuses this epoch, peers report the conflict and the node moves to a higher one.
          logger.warn(
            { path },
            'no space left to save the catalog epoch; it will be recovered from peers after a restart',
          )
          return
        }
        throw unusable(path, 'cannot be written', error)
      }
    },
  }
}

function unusable(path: string, what: string, error: unknown): StarlingError {
  return new StarlingError('CONFIG_INVALID', `${path} ${what}: ${describeError(error)}`, {
    hint: `set ${advice.key('dataDir')} to a directory that this user can write to`,
    cause: error,
  })
}
