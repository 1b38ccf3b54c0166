// Reads and changes the names of imports in a store. Every change needs the import lock.

import { imageContent } from '../../../base/archive/image-content.ts'
import {
  type Build,
  isBuild,
  parseEntry,
  platformsOf,
  storedNamesOf,
} from '../../../base/archive/import-entries.ts'
import { planImages, targetOf } from '../../../base/archive/plan-images.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { imageLabels, importedLabels, pinnedLabels } from '../../../base/core/image-labels.ts'
import type {
  ImageTarget,
  ImageWriter,
  ImportTransaction,
  LabelledImage,
  NewImage,
} from '../../../base/core/image-writer.ts'
import { type ImportRecord, pluginSource } from '../../../base/core/import-record.ts'
import { formatPlatform, type Platform } from '../../../base/core/platform.ts'
import { canonicalName, formatReference, parseReference } from '../../../base/core/reference.ts'
import { inTransaction } from '../../copies/writer.ts'
import type { Change, LocalImports } from '../desired/plan.ts'
import { platformFor } from '../desired/space.ts'
import { nameHash, recordOf } from '../name-plan.ts'
import { relatedNames, releaseReplaced } from '../stored-names.ts'

export type StoreBuild = Extract<Change, { isTagged: boolean }>
type Store = Pick<ImportTransaction, 'sizeOf' | 'readSmall'>

export function importsIn(images: readonly LabelledImage[]): LocalImports {
  const tags = Map.groupBy(images, ({ name }) => canonicalName(name))
  return { tags, pins: images.flatMap((image) => pinOf(image) ?? []) }
}

/**
 * The build that a name pins. Undefined for any other name, including the second pin of a `localhost` image.
 * @param defaults replace the fields that its record lacks
 */
export function pinOf(image: LabelledImage, defaults: Partial<Build> = {}): Build | undefined {
  const record = recordOf(image)
  if (record === undefined || image.labels[imageLabels.pinned] !== 'pinned') return undefined
  const pin = parseEntry({ ...defaults, ...record, digest: image.target, revision: record.importedMs })
  return pin !== undefined && isBuild(pin) && image.name === pinNames(pin)[0] ? pin : undefined
}

export async function contentOf({ digest }: Pick<Build, 'digest'>, store: Store, host: Platform) {
  const target = await targetOf(digest, store)
  const content = target && (await imageContent(target, store, 'all', host).catch(() => undefined))
  return target && content && { target, ...content }
}

/** A pin needs all platforms of the build, and a tag only this node's. */
export function neededPlatforms({ type, build }: StoreBuild, host: Platform): readonly string[] {
  const own = type === 'tag' ? platformFor(build, formatPlatform(host)) : undefined
  return own === undefined ? build.platforms : [own]
}

/** Returns the build's target if the store has everything that the change needs. */
export async function completeTarget(
  change: StoreBuild,
  store: Store,
  host: Platform,
): Promise<ImageTarget | undefined> {
  const content = await contentOf(change.build, store, host)
  const present = platformsOf(content?.images ?? [])
  return neededPlatforms(change, host).every((one) => present.includes(one)) ? content?.target : undefined
}

/**
 * Pins a build or moves its tag, once the build is complete. The tag is updated in place, so it always names a usable image and keeps
 * the pins of other tools.
 * @param download adds the missing blobs
 * @throws StarlingError NOT_FOUND, STORE_UNAVAILABLE, DISK_FULL
 */
export async function storeBuild(
  writer: ImageWriter,
  change: StoreBuild,
  host: Platform,
  download?: (transaction: ImportTransaction) => Promise<void>,
): Promise<void> {
  const { build, type, isTagged } = change
  const { name } = build
  await inTransaction(writer, async (transaction) => {
    await download?.(transaction)
    const target = await completeTarget(change, transaction, host)
    if (target === undefined) throw new StarlingError('NOT_FOUND', `no node served all of ${name}`)
    const before = await relatedNames(writer, [name])
    const options = { path: pluginSource, writer, hostPlatform: host, platform: 'all' } as const
    const roots = storedNamesOf(build).map((one) => ({ name: one, target }))
    const plan = await planImages(roots, transaction, options)
    const labels = importedLabels(pluginSource)
    // The tag is the first name of the plan, and moves last.
    const names = isTagged ? plan.images.map((image) => ({ name: image.name, target, labels })).reverse() : []
    const earlier = before.flatMap(
      (image) => (image.name === pinNames(build)[0] && recordOf(image)?.platforms) || [],
    )
    const platforms = [...new Set([...build.platforms, ...earlier])]
    await transaction.publish(plan.blobs, [
      ...(type === 'pin' ? pinsOf({ ...build, platforms }, target) : []),
      ...names,
    ])
    await releaseReplaced(writer, name, before)
  })
}

/** Leaves the image to the kubelet's garbage collection. */
export async function unpinBuild(writer: ImageWriter, build: Build): Promise<void> {
  const { name } = build
  const before = await relatedNames(writer, [name])
  await writer.removeImages(pinNames(build).reverse())
  await releaseReplaced(writer, name, before)
}

/** A `localhost` image has a second pin, under which later nodes can copy it. */
function pinNames({ name, digest, via }: Build): string[] {
  const reference = parseReference(name)
  const own = formatReference({ ...reference, tag: reference.tag ?? 'starling-pinned', digest })
  return via === undefined ? [own] : [own, `${via}:${nameHash(name)}@${digest}`]
}

export function pinsOf(build: Build, target: ImageTarget): NewImage[] {
  const { revision, digest: _, ...terms } = build
  const record: ImportRecord = { ...terms, importedMs: revision }
  const labels = { ...pinnedLabels(pluginSource), [imageLabels.importRecord]: JSON.stringify(record) }
  return pinNames(build)
    .reverse()
    .map((name) => ({ name, target, labels }))
}
