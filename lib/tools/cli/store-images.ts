import type { StoreImageView } from '../../images/import/store-images.ts'
import { type CliContext, defaultConfigFile } from './context.ts'
import { formatTable, type OutputFormat, print, shortDigest } from './output.ts'
import { showWaiting } from './progress.ts'

export interface StoreImagesOptions {
  readonly config?: string | undefined
  readonly output: OutputFormat
  readonly pinned?: boolean
  readonly missing?: boolean
  readonly orphaned?: boolean
  readonly fixLabels?: boolean
}

/** Whether the options select the local content store instead of the cluster catalog. */
export function targetsLocalStore(options: StoreImagesOptions): boolean {
  return [options.pinned, options.missing, options.orphaned, options.fixLabels].includes(true)
}

/** Handles the `starling images` options that read the store directly and need no running node. */
export async function showStoreImages(options: StoreImagesOptions, context: CliContext): Promise<void> {
  const { readConfig } = await import('../../base/config/config-files.ts')
  const { fixLabels, storeImages } = await import('../../images/import/store-images.ts')
  const { store } = await readConfig(options.config ?? defaultConfigFile)
  if (options.fixLabels === true) {
    const fixed = await showWaiting('labelling', fixLabels(store))
    print(context, options.output, fixed, (names) =>
      names.length === 0
        ? 'all images already have the required labels\n'
        : formatTable(
            ['labelled'],
            names.map((name) => [name]),
          ),
    )
    return
  }
  const wanted = (await showWaiting('reading the store', storeImages(store))).filter(
    (image) =>
      (options.pinned === true && image.pinned) ||
      (options.orphaned === true && image.orphaned) ||
      (options.missing === true && image.missing !== null),
  )
  print(context, options.output, wanted, storeImagesText)
}

function storeImagesText(images: readonly StoreImageView[]): string {
  const rows = images.map((image) => [
    image.name,
    shortDigest(image.digest),
    image.pinned ? 'yes' : 'no',
    image.importedFrom ?? '-',
    image.missing ?? '-',
  ])
  return formatTable(['image', 'digest', 'pinned', 'imported from', 'missing'], rows)
}
