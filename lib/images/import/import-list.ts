import type { MirrorAccess } from '../../adapters/hosts-toml/registry-hosts.ts'
import type { ImportProgress } from '../../base/archive/import-archive.ts'
import { type NamedDigest, planImages, targetOf } from '../../base/archive/plan-images.ts'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { ImageTarget, ImageWriter, ImportTransaction, Labels } from '../../base/core/image-writer.ts'
import type { Platform } from '../../base/core/platform.ts'
import { parseReference } from '../../base/core/reference.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { MirrorClient } from '../copies/mirror-client.ts'
import { inTransaction, openWriter } from '../copies/writer.ts'
import { pullImage } from '../pull/pull-image.ts'
import type { ImportFileJob } from './import-file.ts'
import { readReferenceList } from './reference-list.ts'

export interface ImportListJob extends Omit<ImportFileJob, 'name'> {
  /** For images that must be pulled, `all` means the host's platform. */
  readonly platform: Platform | 'all'
  /** Undefined if this node runs no mirror. */
  readonly mirror: MirrorAccess | undefined
  /** Images that an earlier attempt imported. They are skipped. */
  readonly done: readonly NamedDigest[]
  /** Image labels to set instead of those of an import. */
  readonly labels?: Labels
}

export interface ImportedList {
  readonly images: readonly NamedDigest[]
  /** References that are available neither locally nor from a peer. */
  readonly waiting: readonly { readonly name: string; readonly reason: string }[]
}

/**
 * Pins the images of a reference list. Missing images are pulled from peers through the local mirror, never from a
 * registry. Each image is stored completely or not at all.
 * @throws StarlingError REFERENCE_INVALID, STORE_UNAVAILABLE, DISK_FULL, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE
 */
export async function importList(
  job: ImportListJob,
  onProgress: (progress: ImportProgress) => void,
): Promise<ImportedList> {
  const names = await readReferenceList(job.path)
  const done = new Map(job.done.map((image) => [image.name, image]))
  const images: NamedDigest[] = []
  const waiting: { name: string; reason: string }[] = []
  const writer = await openWriter(job.store)
  using mirror = job.mirror === undefined ? undefined : await MirrorClient.open(job.mirror)
  const progress = { readBytes: 0, totalBytes: 0 }
  const reportProgress = () => onProgress({ ...progress, images: names.length })
  const timer = setInterval(reportProgress, 500)
  let unreachable: string | undefined = mirror === undefined ? 'this node has no mirror' : undefined
  try {
    const stored = new Map((await writer.images()).map(({ name, target }) => [name, target]))
    for (const name of names) {
      const before = done.get(name)
      if (before !== undefined) {
        images.push(before)
        continue
      }
      try {
        const context = { job, writer, mirror: unreachable === undefined ? mirror : undefined, progress }
        const digest = await inTransaction(writer, (transaction) =>
          importReference(name, stored.get(name), { ...context, transaction }),
        )
        if (digest === undefined) waiting.push({ name, reason: unreachable ?? '' })
        else images.push({ name, digest })
      } catch (error) {
        if (!(error instanceof StarlingError)) throw error
        if (error.code === 'PEER_UNREACHABLE') unreachable = error.message
        else if (error.code !== 'NOT_FOUND') throw error
        waiting.push({ name, reason: error.message })
      }
    }
    reportProgress()
    return { images, waiting }
  } finally {
    clearInterval(timer)
    await writer.close()
  }
}

interface ListContext {
  readonly job: ImportListJob
  readonly writer: ImageWriter
  readonly transaction: ImportTransaction
  readonly mirror: MirrorClient | undefined
  readonly progress: { readBytes: number; totalBytes: number }
}

/** Returns undefined if the store has no complete copy and no mirror is available. */
async function importReference(
  name: string,
  stored: Digest | undefined,
  { job, writer, transaction, mirror, progress }: ListContext,
): Promise<Digest | undefined> {
  const { path, platform, others } = job
  const host = hostPlatform()
  const publish = async (target: ImageTarget): Promise<Digest> => {
    const options = { path, platform, writer, hostPlatform: host, others }
    const plan = await planImages([{ name, target }], transaction, options)
    await transaction.publish(
      plan.blobs,
      plan.images.map((image) => ({ ...image, labels: job.labels ?? image.labels })),
    )
    return target.digest
  }
  const own = stored === undefined ? undefined : await targetOf(stored, transaction)
  if (own !== undefined) {
    try {
      return await publish(own)
    } catch (error) {
      if (!(error instanceof StarlingError) || error.code !== 'ARCHIVE_INVALID') throw error
    }
  }
  if (mirror === undefined) return undefined
  const root = await pullImage({
    mirror,
    reference: parseReference(name),
    platform: platform === 'all' ? host : platform,
    async take(piece, bytes) {
      progress.totalBytes += piece.target.sizeBytes
      await transaction.addBlob(counted(bytes, progress))
    },
  })
  return await publish(root)
}

async function* counted(
  bytes: AsyncIterable<Uint8Array>,
  progress: { readBytes: number },
): AsyncGenerator<Uint8Array> {
  for await (const chunk of bytes) {
    progress.readBytes += chunk.length
    yield chunk
  }
}
