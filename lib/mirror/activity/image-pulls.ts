// Shows the progress of the running pulls. The log assigns a layer to a pull by the order of the requests, which is ambiguous
// for concurrent pulls in one repository. The manifests in the local store show which layers belong together.

import type { TagName } from '../../base/core/cluster.ts'
import type { ListedDownload } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { isMiss } from '../../base/core/lookup.ts'
import type { ParsedManifest } from '../../base/core/manifest.ts'
import type { OfferFilter } from '../../base/core/reference.ts'
import { type ImagePull, maxPullLayers, type PulledLayer } from './pull-codec.ts'
import { type ContainerdPart, imageName, isRequested, type PullRecord, startOf } from './pull-record.ts'
import { hasFailed, sharedRecords, type WaitingPull } from './pull-states.ts'

/** Containerd reports no cancellation, so an incomplete pull ends after this long without a download. */
const quietMs = 15_000
/** The same limit for a pull that has all its layers, and is being unpacked. */
const unpackMs = 120_000
const maxPeersPerLayer = 4
/** Limits the requests that one listing examines for a repository, because it reads each requested manifest from the store. */
const maxPartsPerRepository = 640

/** The report of the mirror's response, unless containerd has fallen back to the registry. */
const servedReport = (part: ContainerdPart | undefined) =>
  part === undefined || isMiss(part.request.report) ? undefined : part.request.report

export interface PullStore {
  readonly downloads: ReadonlyMap<string, ListedDownload>
  hasBlob(digest: Digest): Promise<boolean>
  manifest(digest: Digest): Promise<ParsedManifest | undefined>
  /** The digest of a tag, if the cluster knows it. */
  resolve(tag: TagName): Digest | undefined
}

interface Layer {
  readonly digest: Digest
  readonly sizeBytes: number | undefined
}

/**
 * Lists the running pulls. It also records the activity of downloads from the registry, which cause no further request.
 */
export async function listPulls(
  records: readonly PullRecord[],
  filter: Pick<OfferFilter, 'excludes'>,
  store: PullStore,
  nowMs: number,
  waiting: readonly WaitingPull[],
): Promise<ImagePull[]> {
  const pulls: ImagePull[] = []
  for (const [name, group] of Map.groupBy(sharedRecords(records, filter), (record) => imageName(record))) {
    const requests = group
      .flatMap(({ parts }) => [...parts.values()].filter(isRequested))
      .sort((a, b) => startOf(a) - startOf(b))
      .slice(-maxPartsPerRepository)
    for (const request of requests) if (store.downloads.has(request.target)) request.activeMs = nowMs
    if (store.downloads.size > 0 || requests.some(({ activeMs }) => nowMs - activeMs < unpackMs))
      pulls.push(...(await pullsIn(name, requests, store, nowMs)))
  }
  const isSame = (pull: ImagePull, { image, registry, repository, parts }: WaitingPull) =>
    pull.image === image ||
    (pull.image.startsWith(`${registry}/${repository}`) &&
      pull.layers.some(({ digest }) => parts.has(digest)))
  const unlisted = waiting.filter((one) => !pulls.some((pull) => isSame(pull, one)))
  return [...pulls, ...unlisted.map(({ image }) => pullOf(image, []))].map((pull) =>
    waiting.some((one) => isSame(pull, one)) ? { ...pull, isWaiting: true } : pull,
  )
}

async function pullsIn(
  repository: string,
  requests: readonly ContainerdPart[],
  store: PullStore,
  nowMs: number,
): Promise<ImagePull[]> {
  const blobs = new Map(requests.filter(({ kind }) => kind === 'blobs').map((blob) => [blob.target, blob]))
  const tags = requests.filter(
    ({ kind, target, isStored }) => kind === 'manifests' && !isDigest(target) && !isStored,
  )
  const unassigned = new Map(blobs)
  const pulls: ImagePull[] = []
  const progressOf = (layers: readonly Layer[], sinceMs: number) =>
    Promise.all(layers.map((layer) => layerProgress(layer, blobs.get(layer.digest), sinceMs, store)))

  for (const { root, manifest, sinceMs } of await imagesIn(requests, blobs, store)) {
    const { children, childSizes = [] } = manifest
    for (const digest of children) unassigned.delete(digest)
    // A layer that waits for a download slot has a download, but no request yet.
    const isDownloading = children.some((digest) => store.downloads.has(digest))
    const lastMs = isDownloading
      ? nowMs
      : children.reduce((last, digest) => Math.max(last, blobs.get(digest)?.activeMs ?? 0), 0)
    if (root.isStored || nowMs - lastMs >= unpackMs) continue
    const tag = takeTag(root, tags, store)
    if (!isDownloading && children.flatMap((digest) => blobs.get(digest) ?? []).some(hasFailed)) continue
    // The first child is the config. An image may contain a layer twice.
    const sizes = new Map(children.map((digest, index) => [digest, childSizes[index]] as const).slice(1))
    const layers = await progressOf(
      [...sizes].map(([digest, sizeBytes]) => ({ digest, sizeBytes })),
      sinceMs,
    )
    const pull = pullOf(tag === undefined ? `${repository}@${root.target}` : `${repository}:${tag}`, layers)
    const isUnpacking = pull.bytes === pull.sizeBytes
    // Resolving an image that the node already has downloads nothing.
    if (isUnpacking ? lastMs >= startOf(root) : nowMs - lastMs < quietMs) pulls.push(pull)
  }

  // Containerd does not request a manifest that it already has, and Starling may have started during the pull.
  const rest = [...unassigned.values()].flatMap((part) => {
    const { target, request, activeMs } = part
    const sizeBytes = servedReport(part)?.sizeBytes
    const download = store.downloads.get(target)
    const isActive = download !== undefined || (request.isRunning && nowMs - activeMs < quietMs)
    return isActive && isDigest(target) ? { digest: target, sizeBytes: download?.sizeBytes ?? sizeBytes } : []
  })
  if (rest.length === 0) return pulls
  const image = tags.length === 1 ? `${repository}:${tags[0]?.target}` : repository
  return [...pulls, { ...pullOf(image, await progressOf(rest, 0)), sizeBytes: null }]
}

/** Finds the requested manifests of which a blob was requested, each with the request for its index or itself. */
async function imagesIn(
  requests: readonly ContainerdPart[],
  blobs: ReadonlyMap<string, ContainerdPart>,
  store: PullStore,
) {
  const documents: { readonly request: ContainerdPart; readonly manifest: ParsedManifest }[] = []
  for (const request of requests) {
    const { kind, target } = request
    const manifest = kind === 'manifests' && isDigest(target) ? await store.manifest(target) : undefined
    if (manifest !== undefined) documents.push({ request, manifest })
  }
  const images = documents.map(({ request, manifest }) => {
    const index = documents.findLast((other) => other.manifest.children.includes(request.target as Digest))
    const requested = manifest.children.filter(
      (digest) => blobs.has(digest) || store.downloads.has(digest),
    ).length
    return { root: index?.request ?? request, manifest, requested, sinceMs: startOf(request) }
  })
  // Containerd may also fetch the manifests and configs of other platforms, but not their layers.
  return [...Map.groupBy(images, ({ root }) => root).values()]
    .map((platforms) => platforms.reduce((best, next) => (next.requested > best.requested ? next : best)))
    .filter(({ requested }) => requested > 0)
}

/**
 * Removes and returns the tag that led to a manifest. Starling does not see the registry's response to a tag, so an
 * unknown tag counts only if it is the sole candidate.
 */
function takeTag(root: ContainerdPart, tags: ContainerdPart[], store: PullStore): string | undefined {
  if (root.isName) return undefined
  const unknown = tags.filter((one) => servedReport(one) === undefined)
  const earlier = unknown.filter((one) => startOf(one) <= startOf(root))
  // The manifest follows its tag immediately, unless it waits for a download slot or the tag is resolved again.
  const recent = earlier.filter((one) => startOf(one) > startOf(root) - quietMs)
  const [sole, other] = [recent, earlier, unknown].find(({ length }) => length > 0) ?? []
  const resolve = ({ request, repository, target }: ContainerdPart) =>
    store.resolve({ registry: request.report.registry ?? '', repository, tag: target })
  const tag = tags.findLast((one) => resolve(one) === root.target) ?? (other === undefined ? sole : undefined)
  if (tag !== undefined) tags.splice(tags.indexOf(tag), 1)
  return tag?.target
}

async function layerProgress(
  { digest, sizeBytes = 0 }: Layer,
  latest: ContainerdPart | undefined,
  sinceMs: number,
  store: PullStore,
): Promise<PulledLayer> {
  const request = latest !== undefined && latest.activeMs >= sinceMs ? latest : undefined
  const served = servedReport(request)
  const source = served === undefined ? 'registry' : served.local === true ? 'local' : 'peers'
  const size = sizeBytes > 0 ? sizeBytes : null
  const isStored = await store.hasBlob(digest)
  const received = Math.max(store.downloads.get(digest)?.reachedBytes ?? 0, served?.bytes ?? 0)
  return {
    digest,
    bytes: isStored ? (size ?? received) : Math.min(received, size ?? received),
    sizeBytes: size,
    source: request ? source : isStored ? 'local' : 'waiting',
    from: [...new Set(request?.request.report.peers)].slice(-maxPeersPerLayer),
  }
}

function pullOf(image: string, layers: readonly PulledLayer[]): ImagePull {
  const sum = (key: 'bytes' | 'sizeBytes') =>
    Math.min(
      Number.MAX_SAFE_INTEGER,
      layers.reduce((total, layer) => total + (layer[key] ?? 0), 0),
    )
  return {
    image,
    bytes: sum('bytes'),
    sizeBytes: sum('sizeBytes') || null,
    layers: layers.slice(0, maxPullLayers),
  }
}
