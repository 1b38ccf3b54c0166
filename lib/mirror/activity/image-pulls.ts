// Assembles containerd's requests into pulls of images. A request names only its repository, so the manifests in the
// local store show which layers belong together.

import type { ListedDownload } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import type { ParsedManifest } from '../../base/core/manifest.ts'
import { type ImagePull, maxPullLayers, type PulledLayer } from './pull-codec.ts'
import type { PullRequest } from './pull-requests.ts'

/** Containerd reports no cancellation, so an incomplete pull ends after this long without a download. */
const quietMs = 15_000
/** The same limit for a pull that has all its layers, and is being unpacked. */
const unpackMs = 120_000
const maxPeersPerLayer = 4

export interface PullStore {
  readonly downloads: ReadonlyMap<string, ListedDownload>
  hasBlob(digest: Digest): Promise<boolean>
  manifest(digest: Digest): Promise<ParsedManifest | undefined>
  /** The digest of a tag, if the cluster knows it. */
  resolve(tag: PullRequest): Digest | undefined
}

interface Layer {
  readonly digest: Digest
  readonly sizeBytes: number | undefined
}

/** Lists the running pulls. It also records the activity of downloads from the registry, which cause no further request. */
export async function listPulls(
  requests: readonly PullRequest[],
  store: PullStore,
  nowMs: number,
): Promise<ImagePull[]> {
  for (const request of requests) if (store.downloads.has(request.target)) request.activeMs = nowMs
  const pulls: ImagePull[] = []
  for (const [name, group] of Map.groupBy(
    requests,
    ({ registry, repository }) => `${registry}/${repository}`,
  )) {
    if (store.downloads.size > 0 || group.some(({ activeMs }) => nowMs - activeMs < unpackMs))
      pulls.push(...(await pullsIn(name, group, store, nowMs)))
  }
  return pulls
}

async function pullsIn(
  repository: string,
  requests: readonly PullRequest[],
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
    const lastMs = children.some((digest) => store.downloads.has(digest))
      ? nowMs
      : children.reduce((last, digest) => Math.max(last, blobs.get(digest)?.activeMs ?? 0), 0)
    if (root.isStored || nowMs - lastMs >= unpackMs) continue
    const tag = takeTag(root, tags, store)
    // The first child is the config. An image may contain a layer twice.
    const sizes = new Map(children.map((digest, index) => [digest, childSizes[index]] as const).slice(1))
    const layers = await progressOf(
      [...sizes].map(([digest, sizeBytes]) => ({ digest, sizeBytes })),
      sinceMs,
    )
    const pull = pullOf(tag === undefined ? `${repository}@${root.target}` : `${repository}:${tag}`, layers)
    const isUnpacking = pull.bytes === pull.sizeBytes
    // Resolving an image that the node already has downloads nothing.
    if (isUnpacking ? lastMs >= root.startedMs : nowMs - lastMs < quietMs) pulls.push(pull)
  }

  // Containerd does not request a manifest that it already has, and Starling may have started during the pull.
  const rest = [...unassigned.values()].flatMap(({ target, isRunning, activeMs, sizeBytes }) => {
    const download = store.downloads.get(target)
    const isActive = download !== undefined || (isRunning && nowMs - activeMs < quietMs)
    return isActive && isDigest(target) ? { digest: target, sizeBytes: download?.sizeBytes ?? sizeBytes } : []
  })
  if (rest.length === 0) return pulls
  const image = tags.length === 1 ? `${repository}:${tags[0]?.target}` : repository
  return [...pulls, { ...pullOf(image, await progressOf(rest, 0)), sizeBytes: null }]
}

/** Finds the requested manifests of which a blob was requested, each with the request for its index or itself. */
async function imagesIn(
  requests: readonly PullRequest[],
  blobs: ReadonlyMap<string, PullRequest>,
  store: PullStore,
) {
  const documents: { readonly request: PullRequest; readonly manifest: ParsedManifest }[] = []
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
    return { root: index?.request ?? request, manifest, requested, sinceMs: request.startedMs }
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
function takeTag(root: PullRequest, tags: PullRequest[], store: PullStore): string | undefined {
  if (root.isName) return undefined
  const unknown = tags.filter(({ source }) => source === 'registry')
  const earlier = unknown.filter(({ startedMs }) => startedMs <= root.startedMs)
  // The manifest follows its tag immediately, unless it waits for a download slot or the tag is resolved again.
  const recent = earlier.filter(({ startedMs }) => startedMs > root.startedMs - quietMs)
  const [sole, other] = [recent, earlier, unknown].find(({ length }) => length > 0) ?? []
  const tag =
    tags.findLast((one) => store.resolve(one) === root.target) ?? (other === undefined ? sole : undefined)
  if (tag !== undefined) tags.splice(tags.indexOf(tag), 1)
  return tag?.target
}

async function layerProgress(
  { digest, sizeBytes = 0 }: Layer,
  latest: PullRequest | undefined,
  sinceMs: number,
  store: PullStore,
): Promise<PulledLayer> {
  const request = latest !== undefined && latest.activeMs >= sinceMs ? latest : undefined
  const size = sizeBytes > 0 ? sizeBytes : null
  const isStored = await store.hasBlob(digest)
  const received = Math.max(store.downloads.get(digest)?.reachedBytes ?? 0, request?.bytes ?? 0)
  return {
    digest,
    bytes: isStored ? (size ?? received) : Math.min(received, size ?? received),
    sizeBytes: size,
    source: request?.source ?? (isStored ? 'local' : 'waiting'),
    from: [...new Set(request?.from)].slice(-maxPeersPerLayer),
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
