import type { ImportedArchive, ImportOptions, ImportProgress } from '../../base/archive/import-archive.ts'
import { type NamedDigest, planImages, targetOf } from '../../base/archive/plan-images.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { inTransaction, withWriter } from '../copies/writer.ts'

export interface ImportFileJob extends Pick<ImportOptions, 'path' | 'platform' | 'name' | 'others'> {
  readonly store: NodeConfig['store']
}

/**
 * Restores the names of previously imported images without reading the archive. Returns false if any image is
 * incomplete in the store. The caller must hold the import lock.
 */
export async function nameStored(
  images: readonly NamedDigest[],
  { path, store, platform, others }: ImportFileJob,
): Promise<boolean> {
  if (images.length === 0) return true
  return withWriter(store, (writer) =>
    inTransaction(writer, async (transaction) => {
      const targets = await Promise.all(images.map(({ digest }) => targetOf(digest, transaction)))
      const roots = images.flatMap(({ name }, index) => {
        const target = targets[index]
        return target === undefined ? [] : [{ name, target }]
      })
      if (roots.length < images.length) return false
      const options = { path, platform, writer, hostPlatform: hostPlatform(), others }
      const plan = await planImages(roots, transaction, options)
      await transaction.publish(plan.blobs, plan.images)
      return true
    }),
  ).catch((error) => {
    if (error instanceof StarlingError && error.code === 'ARCHIVE_INVALID') return false
    throw error
  })
}

/** Imports one archive into the store. The caller must hold the import lock. */
export async function importFile(
  job: ImportFileJob & Pick<ImportOptions, 'stream' | 'signal' | 'plan'>,
  onProgress: (progress: ImportProgress) => void,
): Promise<ImportedArchive> {
  // A node imports in a worker, so its main thread never needs the decompressors.
  const { importArchive } = await import('../../base/archive/import-archive.ts')
  return withWriter(job.store, (writer) =>
    importArchive({ ...job, writer, hostPlatform: hostPlatform(), onProgress }),
  )
}
