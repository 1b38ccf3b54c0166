// Finds the layers that an image lacks on this node, and the source of each.

import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import type { RepairStore } from '../../adapters/stores/containerd/layer-repair.ts'
import { distinctParts, type ImagePart, readPlatformParts } from '../../base/archive/image-parts.ts'
import { advice } from '../../base/core/advice.ts'
import { readAtMost } from '../../base/core/bounded.ts'
import { hasCompleteHolder, isInCluster } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { Digest } from '../../base/core/digest.ts'
import { spareBytes } from '../../base/core/disk-space.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { formatStoredName, type Reference, tryParseReference } from '../../base/core/reference.ts'
import {
  bytesOf,
  type LayerSurvey,
  type MissingLayer,
  type RepairFailure,
  type RepairTarget,
} from '../../base/core/repair.ts'
import { formatSize } from '../../base/core/units.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { backgroundRequestId } from '../copies/background.ts'
import { contentDisk } from '../copies/disk-watch.ts'
import { localMirror } from '../copies/mirror-client.ts'

export interface SurveySources {
  readonly config: NodeConfig
  readonly network: Pick<PeerNetwork, 'catalog' | 'store'>
  readonly store: Pick<RepairStore, 'targetOf' | 'read' | 'has' | 'discardsLayersOf'>
}

/** The platform of an image that containerd has pulled. */
export interface StoredBuild {
  readonly reference: Reference & BlobName
  /** From the root to the platform's manifest. */
  readonly manifests: readonly ImagePart[]
  readonly manifest: Digest
  readonly blobs: readonly ImagePart[]
}

/** Undefined if the node lacks the image, or if the pod runs another one. */
export async function findBuild(
  target: RepairTarget,
  { store }: Pick<SurveySources, 'store'>,
): Promise<StoredBuild | undefined> {
  const named = tryParseReference(target.name)
  if (named === undefined) return undefined
  const targetOf = (digest: Digest | undefined, tag?: string) =>
    store.targetOf(formatStoredName({ ...named, tag: digest ? undefined : tag, digest }))
  // The kubelet reports any digest of the image's ID, which may belong to another repository.
  const digest =
    (target.digest && (await targetOf(target.digest))) ??
    (await targetOf(named.digest, named.tag ?? 'latest'))
  if (digest === undefined) return undefined
  const partsOf = (root: Digest) =>
    readPlatformParts({ digest: root }, hostPlatform(), (one) => store.read(one))
  const { manifests, blobs } = await partsOf(digest)
  const manifest = manifests.at(-1)?.digest
  if (manifest === undefined || blobs.length === 0) return undefined
  // A running pod can be edited to name any image, and the error of its carrier's pull would reveal the digest of a layer.
  if (target.digest !== undefined && target.digest !== digest) {
    const imageId = (await partsOf(target.digest)).blobs[0]?.digest ?? target.digest
    if (imageId !== blobs[0]?.digest) return undefined
  }
  return { reference: { ...named, digest }, manifests, manifest, blobs: distinctParts(blobs) }
}

/** The blobs of a build that CRI's namespace lacks. */
export async function lackedBlobs<Blob extends { readonly digest: Digest }>(
  blobs: readonly Blob[],
  { store }: Pick<SurveySources, 'store'>,
): Promise<Blob[]> {
  const isStored = await Promise.all(blobs.map(({ digest }) => store.has(digest)))
  return blobs.filter((_, index) => !isStored[index])
}

/** @throws StarlingError STORE_UNAVAILABLE, PEER_UNREACHABLE */
export async function surveyBuild(
  build: StoredBuild | undefined,
  sources: SurveySources,
  signal?: AbortSignal,
): Promise<LayerSurvey> {
  if (build === undefined) return { state: 'absent' }
  const { reference, manifests, blobs } = build
  const { registry, repository, tag, digest } = reference
  const { catalog } = sources.network
  if (!catalog.registries().includes(registry) || !catalog.hasLocal(registry, digest))
    return { state: 'unshared' }
  const layers = await withSources(build, await lackedBlobs(blobs, sources), sources, signal)
  const parts = [...manifests, ...blobs].map((part) => part.digest)
  const isTagged = catalog
    .tagHolders(registry, repository, tag ?? 'latest')
    .some((one) => one.digest === digest)
  const name = { registry, repository, digest, reference: isTagged ? (tag ?? 'latest') : digest }
  const isServed = layers.every(({ source }) => source === 'peers') && hasCompleteHolder(catalog, name, parts)
  if (layers.length === 0 || isServed) return { state: 'complete' }
  return {
    state: 'incomplete',
    build: formatStoredName({ ...reference, tag: undefined }),
    layers,
    obstacle: await obstacleTo(build, layers, sources),
  }
}

/** The catalog cannot tell whether a holder serves a layer for this repository, so the mirror decides. */
async function withSources(
  { reference, manifests }: StoredBuild,
  lacked: readonly ImagePart[],
  { config, network }: SurveySources,
  signal: AbortSignal | undefined,
): Promise<MissingLayer[]> {
  const held = lacked.filter(({ digest }) => isInCluster(network.catalog, reference.registry, digest))
  using mirror = localMirror(() => mirrorAccess(config), signal)
  async function isServed(kind: 'manifests' | 'blobs', digest: Digest): Promise<boolean> {
    const path = `/v2/${reference.repository}/${kind}/${digest}?ns=${encodeURIComponent(reference.registry)}`
    // The probe of a lazy snapshotter tries each holder once, and joins no flight.
    const range = kind === 'blobs' && { lazyToByte: 1 }
    const response = await mirror.ask({ path, method: 'GET', id: backgroundRequestId, ...range })
    if (response.ok) await readAtMost(response.body, maxManifestSizeBytes)
    return response.ok
  }
  // The mirror serves a common layer from another private repository only after the manifest that lists it.
  for (const { digest } of held.length > 0 ? manifests : []) await isServed('manifests', digest)
  const served = new Set<Digest>()
  for (const { digest } of held) if (await isServed('blobs', digest)) served.add(digest)
  return lacked.map(({ digest, sizeBytes }) => ({
    digest,
    sizeBytes,
    source: served.has(digest) ? 'peers' : 'registry',
  }))
}

async function obstacleTo(
  { manifest }: StoredBuild,
  layers: readonly MissingLayer[],
  { config, network, store }: SurveySources,
): Promise<RepairFailure | undefined> {
  if (!config.retainLayers && (await store.discardsLayersOf(manifest))) {
    const detail = `containerd would discard the layers again; ${advice.set({ retainLayers: true })}`
    return { code: 'NOT_RETAINED', detail }
  }
  const { admit } = config.diskLimits
  const spare = spareBytes(await contentDisk(network.store.source()), admit)
  if (bytesOf(layers) <= spare) return undefined
  const detail = `the layers need ${formatSize(bytesOf(layers))}, but the image disk has ${formatSize(spare)} left below ${admit} %; free disk space`
  return { code: 'NO_SPACE', detail }
}
