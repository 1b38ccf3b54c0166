import type { StoreBlob, StoreChange, StoreImage } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { withoutPort } from '../../base/core/image-labels.ts'
import { stagedTagPrefix } from '../../base/core/import-record.ts'
import { parseStoredName } from '../../base/core/reference.ts'
import {
  dockerNamespace,
  imageKey,
  isUnsourced,
  layoutNamespace,
  pushMarkers,
} from '../../base/core/store-view.ts'
import type { HeldImage } from './verdict.ts'

/**
 * How a name came to be in the store:
 *
 * - `imported`: from an archive or an OCI layout.
 * - `staged`: from an archive whose import has not been accepted.
 * - `built`: its content has never been in a registry. A push ends that.
 * - `renamed`: root gave the name to an image from other repositories.
 * - `pulled`: from its own repository, or from a peer.
 */
export type Provenance = 'imported' | 'staged' | 'built' | 'renamed' | 'pulled'

const none = [] as const

/** An image name in the local store. */
export interface LocalImage extends HeldImage {
  /** Its `imageKey`. */
  readonly key: string
  /** Also set for `repository:tag@digest`, whose `reference` is the digest. */
  readonly tag: string | undefined
  readonly provenance: Provenance
  /** For `renamed`, the manifest's source labels, as `host/repository` without a port. */
  readonly sources: readonly string[]
  /** The stored platform manifests, if the image is an index. */
  readonly platforms: readonly Digest[]
  readonly pushMarkers: readonly Digest[]
  /** The top layer is stored without a source label. A push adds one, whereas a pull of an unpacked image does not. */
  readonly hasUnsourcedTop: boolean
  readonly stored: StoreImage
}

/**
 * Yields the names in a store change. Containerd puts a source label on everything that it pulls, and Docker and BuildKit on
 * everything that they push. Starling and K3s also add source labels when they import, but they mark the image.
 */
export function* localImages(change: StoreChange): Iterable<LocalImage> {
  if (change.type !== 'snapshot' && change.type !== 'image-put') return
  const blobs = new Map(change.blobs.map((blob) => [blob.digest, blob]))
  for (const stored of change.type === 'snapshot' ? change.images : [change.image]) {
    const { namespace, name, target } = stored
    // A name without a host, such as the `import-DATE@sha256:…` of ctr, is not from any registry.
    const parsed = name.includes('/') ? parseStoredName(name) : undefined
    if (parsed === undefined) continue
    const { registry, repository, tag = target, digest } = parsed
    const root = blobs.get(target)
    const children = root?.children?.flatMap((child) => blobs.get(child) ?? []) ?? []
    const isIndex = children.every((child) => child.children !== undefined)
    const isPulled = stored.pulled || root?.children === undefined
    const isImported = stored.imported || namespace === layoutNamespace
    const isStaged = isImported && digest !== undefined && tag.startsWith(stagedTagPrefix)
    const image: LocalImage = {
      registry,
      repository,
      reference: digest === undefined ? tag : target,
      digest: target,
      key: imageKey(namespace, name),
      tag: parsed.tag,
      provenance: isStaged ? 'staged' : isPulled ? 'pulled' : isImported ? 'imported' : 'built',
      sources: none,
      pushMarkers: pushMarkers(target, blobs),
      platforms: isIndex ? children.map((child) => child.digest) : none,
      hasUnsourcedTop: false,
      stored,
    }
    yield image.pushMarkers.flatMap((marker) => blobs.get(marker) ?? []).reduce(withLabels, image)
  }
}

/** Applies a blob's source labels. Returns the same object if they change nothing. */
export function withLabels(image: LocalImage, blob: StoreBlob): LocalImage {
  if (!image.pushMarkers.includes(blob.digest)) return image
  const hasUnsourcedTop = blob.digest === image.digest ? image.hasUnsourcedTop : isUnsourced(blob)
  const next = hasUnsourcedTop === image.hasUnsourcedTop ? image : { ...image, hasUnsourcedTop }
  // The kubelet's pull of a Docker build adds labels only in its own namespace.
  const isUnpushed = image.stored.namespace === dockerNamespace && blob.isUnsourcedInDocker
  return image.provenance !== 'built' || isUnpushed ? next : withSources(next, blob)
}

/** Ends the provenance `built` if a push marker's source labels contradict it. */
function withSources(image: LocalImage, { digest, sources, repositories = [] }: StoreBlob): LocalImage {
  if (repositories.includes(`${withoutPort(image.registry)}/${image.repository}`))
    return { ...image, provenance: 'pulled' }
  if (digest !== image.digest || sources.length + repositories.length === 0) return image
  // `sources` omits a registry whose repositories are excluded.
  const shared = repositories.filter((name) => sources.some((host) => name.startsWith(`${host}/`)))
  return { ...image, provenance: 'renamed', sources: shared }
}

/** The images in a store change that did not come from their registry. */
export function importedImages(change: StoreChange): LocalImage[] {
  return [...localImages(change)].filter(
    ({ provenance }) => provenance !== 'pulled' && provenance !== 'renamed',
  )
}
