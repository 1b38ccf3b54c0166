import { addAbortListener } from 'node:events'
import { setTimeout as delay } from 'node:timers/promises'
import type { ImportProgress } from '../../archive/import-archive.ts'
import type { ImageWriter } from '../../core/image-writer.ts'
import { parseReference } from '../../core/reference.ts'
import { download } from '../../pull/download.ts'
import { type MirrorAddress, MirrorClient, type MirrorRequest } from '../../pull/mirror-client.ts'
import type { StagedBuild } from './messages.ts'
import { inTransaction, stagedImage, storedContent } from './stage.ts'

/** No registry has the image, so a declined request is repeated: the holder may be busy, or not announced yet. */
const patienceMs = 60_000
const retryMs = 500

export interface FetchBuildOptions {
  readonly mirror: MirrorAddress
  readonly signal: AbortSignal
  readonly onProgress: (progress: ImportProgress) => void
}

/**
 * Stages a build with all its platforms. The blobs that this node lacks come from peers.
 * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, DISK_FULL, or the abort reason of `signal`
 */
export async function fetchBuild(
  writer: ImageWriter,
  build: StagedBuild,
  options: FetchBuildOptions,
): Promise<void> {
  const { signal, onProgress } = options
  const { registry, repository } = parseReference(build.stagedAs)
  const missing: StagedBuild['blobs'][number][] = []
  // Manifests come first, as in a pull, because the mirror learns from them which layers follow.
  for (const blob of build.blobs.toReversed())
    if ((await writer.sizeOf(blob.digest)) === undefined) missing.push(blob)
  const progress = {
    readBytes: 0,
    totalBytes: missing.reduce((sum, blob) => sum + blob.sizeBytes, 0),
    images: undefined,
  }
  const mirror = await MirrorClient.open(options.mirror)
  using _ = addAbortListener(signal, () => mirror.close())
  const timer = setInterval(() => onProgress(progress), 500)

  async function ask(request: MirrorRequest) {
    for (const untilMs = performance.now() + patienceMs; ; await delay(retryMs)) {
      signal.throwIfAborted()
      const answer = await mirror.ask(request)
      if (answer.ok || performance.now() > untilMs) return answer
    }
  }

  async function* bytesOf({ digest, sizeBytes, isManifest }: StagedBuild['blobs'][number]) {
    const path = `/v2/${repository}/${isManifest ? 'manifests' : 'blobs'}/${digest}?ns=${encodeURIComponent(registry)}`
    for await (const chunk of download(
      { ask },
      { path, digest, sizeBytes, what: `${digest} of ${build.name}` },
    )) {
      progress.readBytes += chunk.length
      yield chunk
    }
  }

  try {
    await inTransaction(writer, async (transaction) => {
      for (const blob of missing) await transaction.addBlob(bytesOf(blob))
      // Garbage collection may have taken a blob that was present at the start.
      for (const blob of build.blobs)
        if ((await transaction.sizeOf(blob.digest)) === undefined) await transaction.addBlob(bytesOf(blob))
      await transaction.publish((await storedContent(build, transaction)).blobs, [stagedImage(build)])
    })
  } finally {
    clearInterval(timer)
    mirror.close()
  }
}
