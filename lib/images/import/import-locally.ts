import type { ImportProgress } from '../../base/archive/import-archive.ts'
import { platformsOf } from '../../base/archive/import-entries.ts'
import { type NamedDigest, planImages, usableContent } from '../../base/archive/plan-images.ts'
import { readRegistries } from '../../base/config/config-files.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { bestFor } from '../../base/core/platform.ts'
import { canonicalName, parseReference } from '../../base/core/reference.ts'
import { withWriter } from '../copies/writer.ts'
import { bundledTags } from './bundled-tags.ts'
import { refuseBundled } from './desired/bundles.ts'
import { importFile } from './import-file.ts'
import { notSharedError, pullWarnings } from './sharing.ts'
import { type RelatedName, relatedNames, releaseReplaced } from './stored-names.ts'

/**
 * Imports an archive for `starling import`, and unpins the builds that it replaces. A name that is not shared fails a stream, but
 * is only a warning for a file, which may be imported before the node is configured. The caller must hold the import lock.
 * @throws StarlingError ARCHIVE_INVALID, USAGE, STORE_UNAVAILABLE, DISK_FULL
 */
export async function importLocally(
  job: Parameters<typeof importFile>[0],
  config: NodeConfig,
  onProgress: (progress: ImportProgress) => void,
): Promise<{ images: readonly NamedDigest[]; unnamed: number; warnings: string[] }> {
  // A node keeps its previous mirrors while the file is invalid, so they are unknown then.
  const registries = await readRegistries(config).catch(() => undefined)
  const warnings: string[] = []
  const shared: string[] = []
  let before: RelatedName[] = []
  const plan: typeof planImages = async (roots, transaction, options) => {
    const names = roots.map(({ name }) => canonicalName(name))
    const bundled = await bundledTags(options.writer, names, options.hostPlatform)
    for (const root of roots) {
      const error = registries && notSharedError(root.name, config, registries.mirrors)
      if (error === undefined) shared.push(root.name)
      else if (job.stream === undefined) warnings.push(error.format())
      else throw error
      const { images } = await usableContent(root, transaction, options)
      const native = bestFor(images, options.hostPlatform)
      if (native === undefined)
        warnings.push(`this node cannot run ${root.name}, which is for ${platformsOf(images).join(', ')}`)
      else
        refuseBundled(canonicalName(root.name), new Set([native.config]), [
          { name: config.node.name, bundled },
        ])
    }
    before = await relatedNames(
      options.writer,
      roots.map(({ name }) => name),
    )
    return planImages(roots, transaction, options)
  }
  const { images, unnamed } = await importFile({ ...job, plan }, onProgress)
  await withWriter(config.store, async (writer) => {
    for (const { name } of images)
      if (parseReference(name).digest === undefined) await releaseReplaced(writer, name, before)
  })
  return { images, unnamed, warnings: [...warnings, ...pullWarnings(shared, config)] }
}
