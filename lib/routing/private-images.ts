import type { CatalogService } from '../core/cluster.ts'
import type { Digest } from '../core/digest.ts'
import type { LookupQuery } from '../core/lookup.ts'
import type { PrivateRule } from '../core/settings.ts'
import type { OpenImages } from '../upstream/open-images.ts'

/** Decides which images any pod may pull. */
export type ImageAccess = Pick<
  OpenImages,
  'isOpen' | 'isOpenToAnyClient' | 'isOpenRepository' | 'isKnownOpen' | 'isOpenImport'
>

export interface PrivateImagesOptions {
  readonly catalog: Pick<CatalogService, 'localRepositories'>
  /** Returns undefined if all of the registry's images are public. */
  readonly ruleOf: (registry: string) => PrivateRule | undefined
  /** The original repositories that a rewritten name may stand for. */
  readonly originalsOf: (registry: string, asked: string) => readonly string[]
  readonly imageAccess: ImageAccess
}

/**
 * Leaves the authorization of private images to their registry. Containerd begins every pull with `HEAD manifests/…`. The mirror
 * declines that request, so containerd sends it to the registry with the pod's credentials. It then fetches the content from the
 * mirror by digest, without credentials.
 */
export class PrivateImages {
  readonly #options: PrivateImagesOptions

  constructor(options: PrivateImagesOptions) {
    this.#options = options
  }

  /** Are there private images in the registry? */
  guards(registry: string): boolean {
    return this.#options.ruleOf(registry) !== undefined
  }

  /** Returns why a local client's request is declined, or undefined if it may be served. */
  async refusal(registry: string, query: LookupQuery): Promise<string | undefined> {
    const { target, fromPeer, exact = false, head = false, anonymous = false } = query
    const asksFirst = !fromPeer && !exact && (head || target.kind === 'tag')
    if (!(asksFirst || anonymous) || !this.guards(registry)) return undefined
    if (await this.#isOpen(registry, query)) return undefined
    const name = `${registry}/${target.repository}`
    return asksFirst
      ? `${name} is private: ${registry} must authorize the pull`
      : `${name} is private, and the client presented no certificate`
  }

  async #isOpen(registry: string, { target, anonymous = false }: LookupQuery): Promise<boolean> {
    const { imageAccess, ruleOf, originalsOf } = this.#options
    const rule = ruleOf(registry)
    const isOpen = async (repository: string) => {
      if (rule !== 'ask' && rule?.(repository) !== true) return true
      const name = { registry, repository, reference: target.kind === 'tag' ? target.tag : target.digest }
      if (!anonymous) return imageAccess.isOpen(name)
      // `public.duringOutage` does not extend to clients without a certificate.
      return rule === 'ask' && imageAccess.isOpenToAnyClient(name)
    }
    const results = await Promise.all(originalsOf(registry, target.repository).map(isOpen))
    return results.length > 0 && results.every(Boolean)
  }

  /**
   * May local or partially downloaded content be served under this repository name? A client that is authorized for one repository
   * may know digests of another. Content that a public image shares is served under any name.
   */
  canServe(registry: string, asked: string, digest: Digest): boolean {
    const { imageAccess, ruleOf, originalsOf, catalog } = this.#options
    const rule = ruleOf(registry)
    if (rule === undefined) return true
    const names = [asked, ...originalsOf(registry, asked)]
    const owners = catalog.localRepositories(registry, digest)
    if (owners.some((owner) => names.includes(owner))) return true
    if (rule !== 'ask') return owners.some((owner) => !rule(owner))
    // The layers of an import may be labelled for another repository.
    return (
      imageAccess.isOpenImport(registry, digest) ||
      owners.some((repository) => imageAccess.isKnownOpen({ registry, repository, digest }))
    )
  }

  /** A name that is ambiguous after rewrites counts as private. */
  isPrivate(registry: string, asked: string): boolean {
    if (!this.guards(registry)) return false
    const originals = this.#options.originalsOf(registry, asked)
    return originals.length === 0 || originals.some((repository) => this.#isPrivate(registry, repository))
  }

  #isPrivate(registry: string, repository: string): boolean {
    const rule = this.#options.ruleOf(registry)
    if (rule !== 'ask') return rule?.(repository) === true
    return !this.#options.imageAccess.isOpenRepository(registry, repository)
  }
}
