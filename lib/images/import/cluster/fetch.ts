import { Readable } from 'node:stream'
import type { MirrorAccess } from '../../../adapters/hosts-toml/registry-hosts.ts'
import type { ImportProgress } from '../../../base/archive/import-archive.ts'
import { sourceOf } from '../../../base/archive/import-entries.ts'
import { readAtMost } from '../../../base/core/bounded.ts'
import type { NodeConfig } from '../../../base/core/config.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { ImportTransaction } from '../../../base/core/image-writer.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { formatPlatform, type Platform } from '../../../base/core/platform.ts'
import { formatSize } from '../../../base/core/units.ts'
import { hostPlatform } from '../../../base/system/host-platform.ts'
import { limitStreams } from '../../copies/disk-guard.ts'
import { diskUsageAt } from '../../copies/disk-watch.ts'
import { unavailable } from '../../copies/download.ts'
import { localMirror } from '../../copies/mirror-client.ts'
import { type PeerContent, peerContent } from '../../copies/peer-content.ts'
import { withWriter } from '../../copies/writer.ts'
import { type BuildBlob, DiskBudget } from '../desired/space.ts'
import { readBuildContent } from './build-blobs.ts'
import { neededPlatforms, type StoreBuild, storeBuild } from './pins.ts'

export interface FetchJob {
  readonly change: StoreBuild
  readonly disk: DiskUsage | undefined
  /** The download measures this directory's disk as it proceeds. */
  readonly contentPath?: string | undefined
  readonly store: NodeConfig['store']
  readonly mirror: MirrorAccess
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
  using mirror = localMirror(() => job.mirror)
  let readBytes = 0
  const timer = setInterval(
    () => onProgress({ readBytes, totalBytes: build.sizeBytes, images: undefined }),
    500,
  )
  const onData = (sizeBytes: number) => {
    readBytes += sizeBytes
  }
  const peers = peerContent(mirror, sourceOf(build), { onData })
  const host = hostPlatform()
  await withWriter(job.store, (writer) =>
    storeBuild(writer, job.change, host, (transaction) => copyBlobs(job, host, peers, transaction)),
  ).finally(() => clearInterval(timer))
}

/** Adds the blobs that a change needs and the store lacks. It writes no layer unless all of them fit. */
export async function copyBlobs(
  { change, disk, contentPath }: Pick<FetchJob, 'change' | 'disk' | 'contentPath'>,
  host: Platform,
  peers: PeerContent,
  transaction: ImportTransaction,
): Promise<void> {
  const { name, digest: root, maxDiskPercent } = change.build
  const build = { ...change.build, platforms: neededPlatforms(change, host) }
  const content = await readBuildContent(build, async (digest) => {
    const stored = await transaction.readSmall(digest)
    // An archive may omit any entry of an index.
    if (stored !== undefined || (digest !== root && !(await peers.has('manifests', digest)))) return stored
    const bytes = await readAtMost(peers.read('manifests', digest), maxManifestSizeBytes)
    if (bytes === undefined) throw unavailable(name, 'its manifests are too large')
    await transaction.addBlob(Readable.from([bytes]))
    return bytes
  })
  const missing: BuildBlob[] = []
  for (const blob of content?.blobs ?? []) {
    if (content?.unread.includes(blob.digest) || (await transaction.sizeOf(blob.digest)) !== undefined)
      continue
    if (!blob.isOptional || (await peers.has('blobs', blob.digest))) missing.push(blob)
  }
  const budget = new DiskBudget(formatPlatform(host), disk, () => false)
  function noSpace(): StarlingError {
    const [limit, hint] =
      change.type === 'tag'
        ? [
            `the disk has ${formatSize(Math.min(disk?.freeBytes ?? 0, disk?.snapshots?.freeBytes ?? Infinity))} free`,
            'free disk space',
          ]
        : [`disk usage must stay below ${maxDiskPercent}%`, 'free disk space, or raise --max-disk']
    const needed = formatSize(budget.neededBytes(build, missing))
    return new StarlingError('DISK_FULL', `${name} needs about ${needed}, but ${limit}`, { hint })
  }
  if (!budget.fits(build, missing, change.isUpdate)) throw noSpace()
  const limitPercent = budget.limitPercent(build, missing, change.isUpdate)
  const limited = limitStreams(() => diskUsageAt(contentPath), limitPercent, noSpace)
  for (const { digest, sizeBytes } of missing)
    await transaction.addBlob(limited(peers.read('blobs', digest, sizeBytes)))
}
