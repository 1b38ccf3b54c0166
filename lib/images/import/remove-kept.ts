// The part of `remove` that concerns kept copies.

import { createOpsClient } from '../../adapters/ops-client/client.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { ImageWriter } from '../../base/core/image-writer.ts'
import { keptCopyOf, keptLabels, keptName, keptNamespace, tagNameOf } from '../../base/core/kept-image.ts'
import { isInRepository, parseReference, type Reference } from '../../base/core/reference.ts'
import { openKeptStore, ownerOf } from '../copies/kept-store.ts'
import { lossesFile, namesLoss } from '../copies/lost-images.ts'
import { withWriter } from '../copies/writer.ts'
import { planRemoval, type RemovalOptions, type StoredName } from './name-plan.ts'

const keptStoreOf = ({ store }: NodeConfig): NodeConfig['store'] =>
  store.type === 'containerd' ? { ...store, namespaces: [keptNamespace] } : store

/** Lists the names of the copies in an image's repository. `shown` is the name that a pulled image would have. */
async function keptNames(writer: ImageWriter, image: string) {
  const reference = parseReference(image)
  return (await writer.images()).flatMap((stored) => {
    const copy = isInRepository(stored.name, reference) ? keptCopyOf(stored.labels) : undefined
    if (copy === undefined) return []
    const isMain = stored.name === keptName(copy)
    const name = isMain ? `${copy.registry}/${copy.repository}@${copy.digest}` : stored.name
    return { stored, copy, isMain, shown: { name, target: copy.digest, entries: copy.path, labels: {} } }
  })
}

/** Describes the copies for `planRemoval`. @throws StarlingError STORE_UNAVAILABLE */
export function findKept(config: NodeConfig, image: string): Promise<StoredName[]> {
  return withWriter(keptStoreOf(config), async (writer) =>
    (await keptNames(writer, image)).map(({ shown }) => shown),
  )
}

/**
 * Deletes the copies of an image, and returns their names. The other copies lose its tag, so that no older build takes its place.
 * The caller must hold the import lock.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export function removeKept(
  config: NodeConfig,
  image: string,
  options: RemovalOptions,
): Promise<readonly string[]> {
  return withWriter(keptStoreOf(config), async (writer) => {
    const names = options.keepsImage ? [] : await keptNames(writer, image)
    // The builds that later imports have replaced go too.
    const replaced = names.flatMap(({ copy }) =>
      copy.isImport && copy.tags.some(({ tag }) => tagNameOf(copy, tag) === image) ? copy.digest : [],
    )
    const { remove } = planRemoval(
      image,
      names.map(({ shown }) => shown),
      { digests: [...(options.digests ?? []), ...replaced] },
    )
    const selected = names.filter(({ shown }) => remove.includes(shown.name))
    const copies = selected.flatMap(({ copy, isMain }) => (isMain ? copy : []))
    for (const { stored, copy } of names) {
      const tags = copy.tags.filter(({ tag }) => tagNameOf(copy, tag) !== image)
      if (tags.length < copy.tags.length && !copies.some((one) => keptName(one) === ownerOf(stored)))
        await writer.labelImage(stored.name, keptLabels({ ...copy, tags }))
    }
    // In a layout, the names alone hold a copy.
    if (copies.length > 0 && writer.kind === 'containerd') await (await openKeptStore(config)).release(copies)
    await writer.removeImages(selected.map(({ stored }) => stored.name))
    return remove
  })
}

/** The digests of the copies in an image's repository, or of those that have ever had a tag. @throws StarlingError STORE_UNAVAILABLE */
export async function findKeptBuilds(
  config: NodeConfig,
  image: string,
  tag: string | undefined,
): Promise<string[]> {
  const names = await withWriter(keptStoreOf(config), (writer) => keptNames(writer, image))
  return names.flatMap(({ copy }) =>
    tag === undefined || copy.tags.some((one) => one.tag === tag) ? copy.digest : [],
  )
}

/** The node reports a damaged file itself. */
const lossesOf = ({ dataDir }: NodeConfig) => lossesFile(dataDir, { warn() {} })

/** The digests of the builds that this node reports in `LAST_COPY_LOST`, or among the images in use that have vanished. */
export async function findLost(config: NodeConfig, reference: Reference): Promise<string[]> {
  const losses = (await lossesOf(config).load()) ?? []
  return losses.flatMap((loss) => (namesLoss(reference, loss) ? loss.digest : []))
}

/** Ends those reports. A node that is stopped, or shares nothing, has them only in its file. */
export async function forgetLost(config: NodeConfig, name: string): Promise<void> {
  await createOpsClient(config.ops.socket)
    .admin('keep-forget', { type: 'forget', name })
    .catch(() => {})
  const file = lossesOf(config)
  const losses = (await file.load()) ?? []
  const others = losses.filter((loss) => !namesLoss(parseReference(name), loss))
  if (others.length < losses.length) await file.save(() => others)
}
