import { hasPrivateImages } from '../../base/core/access-policy.ts'
import { rightsOf } from '../../base/core/client.ts'
import type { CatalogService } from '../../base/core/cluster.ts'
import type { BlobName, LookupQuery } from '../../base/core/lookup.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import type { OpenImages } from './open-images.ts'
import { type ManifestStore, PulledManifests } from './pulled-manifests.ts'
import { type BlobFacts, blobAccess, mayShareLayers } from './rules/blob-access.ts'
import { imageAccess, isGuarded, type RepositoryName } from './rules/image-access.ts'
import { byDigest, type ManifestName } from './verdict.ts'

export interface RequestAccessOptions extends ManifestStore {
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'localOrigin'>
  readonly settings: () => AccessSettings
  /** The original repositories that a rewritten name may stand for. */
  readonly originalsOf: (registry: string, asked: string) => readonly string[]
  readonly images: Pick<OpenImages, 'isOpen' | 'isOpenToAnyClient' | 'isOpenRepository' | 'accessOf'>
  /** Called when a pull of an image that may be private begins. */
  readonly onPull?: (name: ManifestName) => void
  /** Whether a live node has imported the image under this repository, or this node is importing it. */
  readonly isImport: (image: BlobName) => boolean
  /** See `AirGaps.has`. */
  readonly isAirGapped?: (registry: string) => boolean
}

/**
 * Applies the access rules to requests. Containerd begins every pull with `HEAD manifests/…`. For a private image, the mirror
 * declines that request, so containerd sends it to the registry with the pod's credentials. It then fetches the content from the
 * mirror by digest, without credentials.
 */
export class RequestAccess {
  readonly #options: RequestAccessOptions
  readonly #manifests: PulledManifests

  constructor(options: RequestAccessOptions) {
    this.#options = options
    this.#manifests = new PulledManifests(options)
  }

  /** Can the registry have private images? */
  guards(registry: string): boolean {
    return isGuarded(this.#options.settings(), registry)
  }

  /** Returns why a local client's request is declined, or undefined if it may be served. */
  async refusal(
    registry: string,
    query: LookupQuery,
    builds?: ManifestName['builds'],
  ): Promise<string | undefined> {
    const { target, head = false } = query
    if (!this.guards(registry)) return undefined
    const { followsPullRules: isPull, readsPrivate } = rightsOf(query)
    const asksFirst = isPull && (head || target.kind === 'tag')
    const name = `${registry}/${target.repository}`
    if (!asksFirst && readsPrivate)
      return isPull && this.#isBlocked(registry, query)
        ? `${registry} blocks this image of ${name}`
        : undefined
    if (await this.#isOpen(registry, query, builds)) return undefined
    return asksFirst
      ? `${name} may be private, so ${registry} must authorize the pull`
      : `${name} is private, and the client presented no certificate`
  }

  /** Containerd can resolve a manifest's digest through the registry's blobs, to which a block may not apply. */
  #isBlocked(registry: string, { target }: LookupQuery): boolean {
    const { images, originalsOf } = this.#options
    if (target.kind !== 'digest') return false
    return originalsOf(registry, target.repository).some(
      (repository) => images.accessOf(byDigest({ registry, repository }, target.digest)).reason === 'blocked',
    )
  }

  async #isOpen(registry: string, query: LookupQuery, builds: ManifestName['builds']): Promise<boolean> {
    const { images, settings, originalsOf, onPull } = this.#options
    const { target, head, entry } = query
    const { readsPrivate, usesPullRecords } = rightsOf(query)
    const reference = target.kind === 'tag' ? target.tag : target.digest
    const isOpen = async (repository: string) => {
      const name = { registry, repository, reference, ...(builds && { builds }) }
      if (imageAccess(settings(), name).isOpen) return true
      if (head && entry !== 'second') onPull?.({ registry, repository, reference })
      if (!readsPrivate) return images.isOpenToAnyClient(name)
      return images.isOpen(name, !usesPullRecords)
    }
    const results = await Promise.all(originalsOf(registry, target.repository).map(isOpen))
    return results.length > 0 && results.every(Boolean)
  }

  /**
   * Whether the client is pulling a private image that has the requested blob as an ordinary layer. A peer has checked that itself.
   * Call this for every request that is not declined, because it also notes the manifests.
   */
  async isListedLayer(registry: string, query: LookupQuery): Promise<boolean> {
    const { target, head, claim } = query
    if (rightsOf(query).role === 'peer') return query.isListedLayer === true
    if (target.kind !== 'digest' || head) return false
    const blob = { registry, repository: target.repository, digest: target.digest }
    if (!mayShareLayers(this.#options.settings(), this.#requestOf(blob, query))) return false
    if (!claim?.isManifest) return this.#manifests.listsLayer(blob)
    this.#manifests.requested(blob)
    return false
  }

  /**
   * May stored or partly downloaded content be served under this name?
   * @param spooledFrom the repository for which this node has read the blob ahead
   */
  canServe(
    blob: BlobName,
    query: Pick<LookupQuery, 'isListedLayer' | 'from'> = { from: 'containerd' },
    spooledFrom?: RepositoryName,
  ): boolean {
    const settings = this.#options.settings()
    // Without private images, the facts are not worth collecting for every request.
    if (!hasPrivateImages(settings)) return true
    const request = { isListedLayer: query.isListedLayer === true, ...this.#requestOf(blob, query) }
    return blobAccess(settings, request, this.#factsOf(blob, spooledFrom)).isAllowed
  }

  /** A name that is ambiguous after rewrites counts as private. */
  isPrivate(registry: string, asked: string): boolean {
    const { images, settings, originalsOf } = this.#options
    if (!this.guards(registry)) return false
    const isOpen = (repository: string) =>
      imageAccess(settings(), { registry, repository }).isOpen ||
      images.isOpenRepository(registry, repository)
    const originals = originalsOf(registry, asked)
    return originals.length === 0 || !originals.every(isOpen)
  }

  #requestOf({ registry, repository }: BlobName, query: Pick<LookupQuery, 'from'>) {
    const isAnonymous = !rightsOf(query).readsPrivate
    return { registry, repository, originals: this.#options.originalsOf(registry, repository), isAnonymous }
  }

  #factsOf({ registry, digest }: BlobName, spooledFrom: RepositoryName | undefined): BlobFacts {
    const { catalog, images, isImport, isAirGapped, originalsOf } = this.#options
    const manifests = this.#manifests
    const { labelled, heldIn, roles, requestedFrom } = catalog.localOrigin(registry, digest)
    // A name alone confers nothing: root may tag a private image, and an index may list another repository's manifest.
    // In an air gap, no registry can authorize a forged manifest, and a name is the only way to move an image to another repository.
    const owned = heldIn.filter((image) => image.isSource || isImport(image) || isAirGapped?.(registry))
    // A spool narrows the audience, but cannot vouch for a download of unknown source.
    const sources =
      spooledFrom && (requestedFrom.length > 0 || !this.guards(registry))
        ? [...requestedFrom, spooledFrom]
        : requestedFrom
    return {
      isStored: catalog.hasLocal(registry, digest),
      heldUnder: [...new Set([...labelled, ...owned.map(({ repository }) => repository)])],
      requestedFrom: sources.map((source) => ({
        ...source,
        originals: originalsOf(source.registry, source.repository),
        isPublicPull: manifests.isInPublicPull({ ...source, digest }),
      })),
      // Most requests name one of those repositories, and never need these two facts.
      get isInOpenImage() {
        const itself = labelled.map((repository) => ({ registry, repository, digest }))
        if (itself.some((blob) => manifests.isInPublicPull(blob))) return true
        return [...owned, ...itself].some((image) => images.accessOf(byDigest(image, image.digest)).isOpen)
      },
      get isLayer() {
        const all = [...roles, ...manifests.rolesOf(registry, digest)]
        return all.length > 0 && !all.includes('other')
      },
    }
  }
}
