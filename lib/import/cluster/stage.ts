/**
 * The first phase of a cluster import stores each copy under a temporary name by digest. No tag changes until all copies are
 * complete, so a failed or cancelled import is undone by deleting those names.
 */
import { hash } from 'node:crypto'
import type { ImageContent } from '../../archive/image-content.ts'
import { type planImages, targetOf, usableContent } from '../../archive/plan-images.ts'
import { readRegistries } from '../../config/config-files.ts'
import { isShareable } from '../../core/cluster.ts'
import type { NodeConfig } from '../../core/config.ts'
import type { Digest } from '../../core/digest.ts'
import { StarlingError } from '../../core/errors.ts'
import { imageLabels, pinnedLabels } from '../../core/image-labels.ts'
import type { ImageWriter, ImportTransaction, Labels, NewImage } from '../../core/image-writer.ts'
import { formatPlatform, type Platform } from '../../core/platform.ts'
import { formatReference, parseReference, parseStoredName } from '../../core/reference.ts'
import { recordOf } from '../name-plan.ts'
import { hostPlatform } from '../platform.ts'
import { notSharedError } from '../sharing.ts'
import type { StagedBuild } from './messages.ts'
import { defaultCopies } from './placement.ts'

/** The origin that `starling images --pinned` shows. */
export const pluginSource = 'kubectl starling import'
const tagPrefix = 'starling-staged-'
/** If the plugin is killed, containerd 2 deletes a staged name after this time. On 1.x, the next import does. */
const lifetimeMs = 86_400_000
const expiryLabel = 'containerd.io/gc.expire'

export interface StageOptions {
  readonly config: NodeConfig
  /** Identifies one run of the plugin. */
  readonly id: string
  readonly copies: string | undefined
}

type Root = Pick<NewImage, 'name' | 'target'>
type Store = Pick<ImportTransaction, 'sizeOf' | 'readSmall'>

/** Returns a replacement for `planImages` that stages an archive's images, and adds them to `builds`. */
export function stagingPlan(options: StageOptions, builds: StagedBuild[]): typeof planImages {
  return async (roots, transaction, planOptions) => {
    const blobs = new Map<Digest, Labels>()
    for (const root of roots) {
      const content = await usableContent(root, transaction, planOptions)
      for (const [digest, labels] of content.blobs) blobs.set(digest, labels)
      builds.push(await describeBuild(root, content, transaction, options))
    }
    return { blobs, images: builds.map(stagedImage) }
  }
}

/**
 * Stages this node's pinned copies of a name for a repair.
 * @throws StarlingError NOT_FOUND
 */
export async function stagePinned(
  writer: ImageWriter,
  name: string,
  options: StageOptions,
): Promise<StagedBuild[]> {
  const builds: StagedBuild[] = []
  for (const image of await writer.images()) {
    const record = recordOf(image)
    const target = record?.name === name ? await targetOf(image.target, writer) : undefined
    if (record === undefined || target === undefined) continue
    const content = await storedContent({ name, target }, writer)
    const copies = options.copies ?? record.copies
    const build = await describeBuild({ name, target }, content, writer, { ...options, copies })
    await inTransaction(writer, (transaction) => transaction.publish(new Map(), [stagedImage(build)]))
    builds.push({
      ...build,
      isRequired: build.isRequired && options.copies !== undefined,
      importedMs: record.importedMs,
    })
  }
  if (builds.length > 0) return builds
  throw new StarlingError('NOT_FOUND', `${options.config.node.name} has no pinned copy of ${name}`, {
    hint: 'select a node that has one with --node, or import the archive again',
  })
}

/** Deletes the names that this run has staged, and the expired ones of other runs. */
export async function discardStaged(writer: ImageWriter, id: string): Promise<void> {
  const obsolete = (await writer.images()).filter(({ name, labels }) => {
    const tag = parseStoredName(name)?.tag ?? ''
    const isExpired = Date.parse(labels[expiryLabel] ?? '') < Date.now()
    return tag.startsWith(isExpired ? tagPrefix : `${tagPrefix}${id}-`)
  })
  await writer.removeImages(obsolete.map(({ name }) => name))
}

export function stagedImage({ stagedAs, target }: StagedBuild): NewImage {
  // Without Starling's own mark, this pin does not keep the aliases of the image pinned.
  const { [imageLabels.ownPin]: _, ...labels } = pinnedLabels(pluginSource)
  return {
    name: stagedAs,
    target,
    labels: { ...labels, [expiryLabel]: new Date(Date.now() + lifetimeMs).toISOString() },
  }
}

export function storedContent(root: Root, store: Store): Promise<ImageContent> {
  return usableContent(root, store, { path: pluginSource, platform: 'all', hostPlatform: hostPlatform() })
}

export async function inTransaction(
  writer: ImageWriter,
  work: (transaction: ImportTransaction) => Promise<void>,
): Promise<void> {
  const transaction = await writer.begin()
  try {
    await work(transaction)
  } finally {
    await transaction.close()
  }
}

/** Skips attestations, whose platform is `unknown/unknown`. */
export function platformsOf(images: readonly { readonly platform: Platform | undefined }[]): string[] {
  return [
    ...new Set(
      images.flatMap(({ platform }) =>
        platform === undefined || platform.os === 'unknown' ? [] : formatPlatform(platform),
      ),
    ),
  ]
}

async function describeBuild(
  { name, target }: Root,
  content: ImageContent,
  store: Store,
  options: StageOptions,
): Promise<StagedBuild> {
  const blobs: StagedBuild['blobs'][number][] = []
  // Only manifests and indexes have labels, which refer to their children.
  for (const [digest, labels] of content.blobs)
    blobs.push({
      digest,
      sizeBytes: (await store.sizeOf(digest)) ?? 0,
      isManifest: Object.keys(labels).length > 0,
    })
  const platforms = platformsOf(content.images)
  const tag = `${tagPrefix}${options.id}-${hash('sha256', `${name} ${platforms}`).slice(0, 12)}`
  const stagedAs = formatReference({ ...(await sharedRepository(name, options)), tag, digest: target.digest })
  const { copies } = options
  return {
    name,
    target,
    stagedAs,
    blobs,
    platforms,
    copies: copies ?? String(defaultCopies),
    isRequired: copies !== undefined && copies !== 'all',
  }
}

/** No pod has to pull an image that every node holds, so a `localhost` image can travel under a mirrored registry's name. */
async function sharedRepository(name: string, { config, copies }: StageOptions) {
  const { mirrors } = await readRegistries(config)
  const own = parseReference(name)
  const reference =
    copies === 'all' && !isShareable(own.registry)
      ? { ...own, registry: mirrors.names[0] ?? 'docker.io', repository: 'starling-import/localhost' }
      : own
  const error = notSharedError(formatReference(reference), config, mirrors)
  if (error !== undefined) throw error
  return reference
}
