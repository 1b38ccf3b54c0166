import { randomUUID } from 'node:crypto'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { imageLabels } from '../../base/core/image-labels.ts'
import { formatStoredName } from '../../base/core/reference.ts'
import type { ImagePuller } from '../../base/core/spread.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { isDiskFull } from '../copies/disk-guard.ts'
import { importDir, withImportLock } from '../copies/lock.ts'
import { inTransaction, withWriter } from '../copies/writer.ts'
import { runJob } from './run-job.ts'
import { nameImage } from './stored-names.ts'

/**
 * A puller for stores without CRI. It imports a one-line reference list, so it can fetch only from peers. It pins
 * nothing, because no kubelet collects images from such a store.
 */
export function createListPuller(config: NodeConfig): ImagePuller {
  const { store, dataDir } = config
  const mirror = mirrorAccess(config)
  // The labels of an import would pin the image and claim that it came from an archive.
  const labels = { [imageLabels.managed]: 'managed' }

  const withLock = <T>(work: () => Promise<T>, signal?: AbortSignal) =>
    withImportLock(dataDir, signal && { signal }, work)

  return {
    usesRegistry: false,

    pull(reference, signal) {
      const name = formatStoredName(reference)
      const path = join(importDir(dataDir), `spread-${randomUUID()}.txt`)
      const job = { labels, path, store, platform: hostPlatform(), mirror, known: [], done: [] }
      return withLock(async () => {
        try {
          await mkdir(importDir(dataDir), { recursive: true, mode: 0o700 })
          await writeFile(path, `${name}\n`, { mode: 0o600 })
          const outcome = await runJob(job, () => {}, signal)
          const [image] = outcome.type === 'imported' ? outcome.images : []
          if (image !== undefined) return image.digest
          const reason = outcome.type === 'imported' ? outcome.waiting[0]?.reason : undefined
          throw new StarlingError(
            'NOT_FOUND',
            `no peer served the image: ${reason ?? 'the image is unusable'}`,
          )
        } catch (error) {
          // A new transaction removes the data of an interrupted one.
          if (isDiskFull(signal.reason))
            await withWriter(store, (writer) => inTransaction(writer, async () => {}))
          throw error
        } finally {
          await rm(path, { force: true })
        }
      }, signal)
    },

    async keep(reference, digest) {
      if (reference.tag === undefined) return
      const name = formatStoredName({ ...reference, digest: undefined })
      await withLock(() => withWriter(store, (writer) => nameImage(writer, name, digest, labels)))
    },

    syncPins: async () => undefined,
    close: async () => {},
  }
}
