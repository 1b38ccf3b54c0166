import { Readable } from 'node:stream'
import { setTimeout as delay } from 'node:timers/promises'
import { parseDescriptor, parseEntries, parseJson } from '../../archive/documents.ts'
import { foreignLayer } from '../../archive/image-content.ts'
import type { ImportProgress } from '../../archive/import-archive.ts'
import { readAtMost } from '../../core/bounded.ts'
import type { NodeConfig } from '../../core/config.ts'
import type { Digest } from '../../core/digest.ts'
import { StarlingError } from '../../core/errors.ts'
import { treeBounds } from '../../core/image-tree.ts'
import type { ImportTransaction } from '../../core/image-writer.ts'
import { maxManifestSizeBytes } from '../../core/media-types.ts'
import type { Platform } from '../../core/platform.ts'
import { formatSize } from '../../core/units.ts'
import { download, unavailable } from '../../pull/download.ts'
import { type MirrorAddress, MirrorClient, type MirrorRequest } from '../../pull/mirror-client.ts'
import { sourceOf } from '../desired/entries.ts'
import { hostPlatform } from '../platform.ts'
import { withWriter } from '../writer.ts'
import { neededPlatforms, type StoreBuild, storeBuild } from './pins.ts'
import { platformsOf } from './stage.ts'

/** No registry has the image, so a declined request is repeated: the holder may be busy. */
const patienceMs = 20_000
const retryMs = 500

type Kind = 'manifests' | 'blobs'

/** The cluster's content of one repository. */
export interface PeerContent {
  has(kind: Kind, digest: Digest): Promise<boolean>
  /** Verifies the digest. */
  read(kind: Kind, digest: Digest, sizeBytes?: number): AsyncIterable<Uint8Array>
}

export interface FetchJob {
  readonly change: StoreBuild
  readonly spareBytes: number
  readonly store: NodeConfig['store']
  readonly mirror: MirrorAddress
}

/**
 * Applies a change with content from peers. The caller must hold the import lock.
 * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, DISK_FULL
 */
export async function fetchBuild(
  job: FetchJob,
  onProgress: (progress: ImportProgress) => void,
): Promise<undefined> {
  const { build } = job.change
  const { registry, repository } = sourceOf(build)
  const pathOf = (kind: Kind, digest: Digest) =>
    `/v2/${repository}/${kind}/${digest}?ns=${encodeURIComponent(registry)}`
  const mirror = await MirrorClient.open(job.mirror)
  let readBytes = 0
  const timer = setInterval(
    () => onProgress({ readBytes, totalBytes: build.sizeBytes, images: undefined }),
    500,
  )

  async function ask(request: MirrorRequest) {
    for (const untilMs = performance.now() + patienceMs; ; await delay(retryMs)) {
      const answer = await mirror.ask(request)
      if (answer.ok || performance.now() > untilMs) return answer
    }
  }

  const peers: PeerContent = {
    async has(kind, digest) {
      const answer = await mirror.ask({ path: pathOf(kind, digest), method: 'HEAD' })
      if (answer.ok) answer.body.resume()
      return answer.ok
    },
    async *read(kind, digest, sizeBytes) {
      const wanted = { path: pathOf(kind, digest), digest, sizeBytes, what: `${digest} of ${build.name}` }
      for await (const chunk of download({ ask }, wanted)) {
        readBytes += chunk.length
        yield chunk
      }
    },
  }
  const host = hostPlatform()
  try {
    await withWriter(job.store, (writer) =>
      storeBuild(writer, job.change, host, (transaction) => copyBlobs(job, host, peers, transaction)),
    )
  } finally {
    clearInterval(timer)
    mirror.close()
  }
}

/** Adds the blobs that a change needs and the store lacks. It writes no layer unless all of them fit. */
export async function copyBlobs(
  { change, spareBytes }: Pick<FetchJob, 'change' | 'spareBytes'>,
  host: Platform,
  peers: PeerContent,
  transaction: ImportTransaction,
): Promise<void> {
  const { name, maxDiskPercent } = change.build
  const platforms = neededPlatforms(change, host)
  const missing = new Map<Digest, number>()
  const isStored = async (digest: Digest) => (await transaction.sizeOf(digest)) !== undefined
  const documents = new Set([change.build.digest])
  for (const digest of documents) {
    const stored = await transaction.readSmall(digest)
    const bytes = stored ?? (await readAtMost(peers.read('manifests', digest), maxManifestSizeBytes))
    if (bytes === undefined || documents.size + missing.size > treeBounds.maxDigests)
      throw unavailable(name, 'its manifests are too large')
    if (stored === undefined) await transaction.addBlob(Readable.from([bytes]))
    const { manifests, config, layers } = (parseJson(bytes) ?? {}) as Record<string, unknown>
    // An archive may omit any entry of an index.
    for (const child of parseEntries([manifests].flat())) {
      const isWanted = platformsOf([child]).every((one) => platforms.includes(one))
      if (isWanted && ((await isStored(child.digest)) || (await peers.has('manifests', child.digest))))
        documents.add(child.digest)
    }
    for (const blob of [config, layers].flat().flatMap((one) => parseDescriptor(one) ?? [])) {
      if (await isStored(blob.digest)) continue
      if (!foreignLayer.test(blob.mediaType) || (await peers.has('blobs', blob.digest)))
        missing.set(blob.digest, blob.sizeBytes)
    }
  }
  const neededBytes = missing.values().reduce((sum, sizeBytes) => sum + sizeBytes, 0)
  if (neededBytes > spareBytes) {
    throw new StarlingError(
      'DISK_FULL',
      `${formatSize(neededBytes)} of ${name} would raise disk usage above ${maxDiskPercent}%`,
      {
        hint: 'free disk space, or import it with a higher --max-disk',
      },
    )
  }
  for (const [digest, sizeBytes] of missing) await transaction.addBlob(peers.read('blobs', digest, sizeBytes))
}
