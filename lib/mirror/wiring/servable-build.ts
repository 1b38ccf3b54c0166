import { listParts } from '../../base/archive/image-parts.ts'
import { type ImagePart, readPullPlan } from '../../base/archive/pull-plan.ts'
import { isInCluster, isUsablyHeld } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import type { Platform } from '../../base/core/platform.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { enforcesRules } from '../routing/other-registries.ts'
import type { PeerNetwork } from './peer-network-parts.ts'

const maxHolders = 100

export type ServingNetwork = Pick<
  PeerNetwork,
  'catalog' | 'membership' | 'manifests' | 'quarantine' | 'imageAccess'
>

export interface NeededPart extends Pick<ImagePart, 'kind' | 'digest'> {
  /** Null for a manifest that no node serves. */
  readonly sizeBytes: number | null
  /** The registry under which the cluster holds it. */
  readonly registry: string
  /** Its descriptor carries it, so containerd sends no request. */
  readonly isEmbedded: boolean
}

export interface ServableBuild {
  /** Each part once, in the order of a pull. The list ends at a manifest that no node serves, and is empty if that is the root. */
  readonly parts: readonly NeededPart[]
  /** The parts that neither this node nor a live peer outside quarantine holds. */
  readonly missing: readonly Digest[]
  /** Undefined if the cluster can serve the build. */
  readonly obstacle?: ServingObstacle
}

export interface ServingObstacle {
  /**
   * `unserved`: no holder has sent a manifest under this repository. `rejected`: containerd finds no image for the platform.
   * `needs-registry`: a peer may not serve a manifest. `incomplete`: a part is missing.
   */
  readonly code: 'unserved' | 'rejected' | 'needs-registry' | 'incomplete'
  readonly text: string
}

export interface ServableOptions {
  /** Defaults to this node's platform. */
  readonly platform?: Platform | undefined
  /** False if this node does not mirror the build's registry, so that no other registry stands in for it. */
  readonly isMirrored?: boolean
}

/** Decides whether the cluster can serve a build to containerd, once access is granted. It reads no layer, and never rejects. */
export async function servableBuild(
  build: BlobName,
  network: ServingNetwork,
  { platform = hostPlatform(), isMirrored = true }: ServableOptions = {},
): Promise<ServableBuild> {
  const { catalog, manifests, quarantine, imageAccess } = network
  const { repository } = build
  const registryOf = (digest: Digest) =>
    isMirrored ? holdingRegistry(build.registry, digest, network) : build.registry
  let refused: Digest | undefined
  const plan = await readPullPlan(
    { digest: build.digest },
    platform,
    async (digest, kind, { manifests: walked }) => {
      // The configuration decides only within an index.
      if (kind === 'blobs' && walked.length === 1) return undefined
      const place = { registry: registryOf(digest), repository, digest, kind }
      const isRemote = kind === 'manifests' && !imageAccess.requests.canServe(place)
      const bytes = await manifests.read({ ...place, isRemote })
      if (bytes !== undefined || kind === 'blobs') return bytes
      refused ??= digest
      // A copy that this node may not serve under this name still lists the parts.
      return isRemote && catalog.hasLocal(place.registry, digest) ? manifests.read(place) : undefined
    },
  )
  const unread = plan.unread?.kind === 'manifests' ? plan.unread.entry.digest : undefined
  const parts = listParts(plan, unread).map(({ kind, digest, sizeBytes }) => ({
    kind,
    digest,
    sizeBytes,
    registry: registryOf(digest),
    isEmbedded: plan.embedded.has(digest),
  }))
  const missing = parts.flatMap(({ registry, digest, isEmbedded }) =>
    isEmbedded || isUsablyHeld(catalog, quarantine, registry, digest) ? [] : digest,
  )
  const blocked = (code: ServingObstacle['code'], text: string) => ({
    parts,
    missing,
    obstacle: { code, text },
  })
  if (plan.problem !== undefined) return blocked('rejected', plan.problem)
  if (refused !== undefined) return blocked('unserved', `no node serves ${refused} under this name`)
  if (plan.needsRegistry)
    return blocked('needs-registry', 'a manifest lists external URLs or embeds corrupt data')
  return missing.length > 0 ? blocked('incomplete', `no live node holds ${missing[0]}`) : { parts, missing }
}

/** The requested registry, or another one if the cluster holds the digest only there. */
export function holdingRegistry(
  registry: string,
  digest: Digest,
  { catalog, membership, imageAccess }: ServingNetwork,
): string {
  if (isInCluster(catalog, registry, digest)) return registry
  const isHeld = (name: string) =>
    catalog.hasLocal(name, digest) ||
    catalog
      .findHolders(name, digest, maxHolders)
      .peers.some((peerId) => enforcesRules(peerId, false, membership))
  // Only a holder knows whether it shares content of a registry that has private images.
  return catalog.registries().find((name) => !imageAccess.requests.guards(name) && isHeld(name)) ?? registry
}
