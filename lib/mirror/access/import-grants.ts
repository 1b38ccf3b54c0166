import type { CatalogService } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import { withoutPort } from '../../base/core/image-labels.ts'
import type { AccessSettings } from '../../base/core/settings.ts'
import type { Evidence } from './evidence.ts'
import type { ImportEvidence } from './evidence-file.ts'
import type { LocalImage } from './imported-images.ts'
import { type ImportProof, imageAccess } from './rules/image-access.ts'
import { isServed } from './rules/verdict-basis.ts'
import { byDigest, type HeldImage, manifestKey } from './verdict.ts'

export interface ImportGrantsOptions {
  readonly catalog: Pick<CatalogService, 'registries'>
  readonly evidence: Evidence
  readonly settings: () => AccessSettings
}

/** A pin, `repository:tag@digest`, shares its evidence key with CRI's `repository@digest`. No pull erases its labels, so it needs none. */
const isPin = ({ provenance, tag, reference }: LocalImage) =>
  provenance === 'imported' && tag !== undefined && isDigest(reference)

/** Only a `keep` rule copies an import as such. Any other kept name neither gains nor prolongs one. */
export const mayBeImport = ({ stored: { kept } }: LocalImage): boolean =>
  kept === undefined || (kept.isImport && kept.reason === 'rule')

/**
 * Decides which of this node's names count as imports. The basis of such a grant is the name itself: another name for the same
 * manifest neither gains nor prolongs it.
 */
export class ImportGrants {
  readonly #options: ImportGrantsOptions
  /** The images from which `renamed` names were made, by `manifestKey`. */
  #originals = new Map<string, HeldImage>()

  constructor(options: ImportGrantsOptions) {
    this.#options = options
  }

  get originals(): ReadonlyMap<string, HeldImage> {
    return this.#originals
  }

  proofOf(image: LocalImage): ImportProof | undefined {
    if (image.provenance === 'staged' || image.stored.isImportEnded || !mayBeImport(image)) return undefined
    if (isPin(image)) return 'confirmed'
    const record = this.#options.evidence.importOf(image)
    const original = record && originalOf(image, record)
    const recorded = original === undefined || this.#isPublic(original) ? record?.proof : undefined
    if (recorded !== 'confirmed' && image.provenance === 'built') return 'built'
    return recorded === 'built' && !image.hasUnsourcedTop ? undefined : recorded
  }

  /** Whether only the record of an earlier release shows that the name is an import. */
  isUnchecked(image: LocalImage): boolean {
    const record =
      isPin(image) || image.provenance === 'staged' ? undefined : this.#options.evidence.importOf(image)
    return record?.proof === 'confirmed' && record.basis === undefined
  }

  /** Records an import, because a later pull of the same name overwrites the labels that prove it. */
  listed(image: LocalImage): void {
    if (image.provenance === 'imported' && !isPin(image)) this.#options.evidence.addImported(image)
  }

  /**
   * Ends the records whose basis is gone.
   * @param grantsRenamed root's name for a public image counts as an import
   * @returns the names that may be imports, or may have been until now
   */
  update(all: readonly LocalImage[], grantsRenamed: boolean): LocalImage[] {
    const { evidence } = this.#options
    const digests = evidence.importedDigests()
    for (const { provenance, digest } of all) if (provenance !== 'pulled') digests.add(digest)
    const candidates = all.filter(mayBeImport)
    const names = candidates.filter(({ digest }) => digests.has(digest))
    const recorded = names.filter((image) => image.provenance !== 'staged' && !isPin(image))
    const byManifest = Map.groupBy(names, manifestKey)
    this.#originals = new Map()
    if (grantsRenamed) this.#grantRenamed(candidates)
    const isKept = (image: LocalImage) => {
      const record = evidence.importOf(image)
      if (
        record === undefined ||
        image.stored.isImportEnded ||
        (this.isUnchecked(image) && this.#wasRefused(image))
      )
        return false
      // A name waits for its original, whose grant may return with another endpoint.
      return originalOf(image, record) !== undefined || this.proofOf(image) !== undefined
    }
    // CRI keeps `repository@digest` for as long as any tag remains, so it belongs to those tags.
    const isOfPulledTags = (image: LocalImage) => {
      if (!isDigest(image.reference) || image.provenance === 'imported') return false
      const isTag = (other: LocalImage) =>
        !isDigest(other.reference) || isPin(other) || other.provenance === 'staged'
      const tags = byManifest.get(manifestKey(image))?.filter(isTag) ?? []
      return (
        tags.length > 0 &&
        !tags.some((tag) => this.proofOf(tag) !== undefined && (!this.isUnchecked(tag) || isKept(tag)))
      )
    }
    const kept = recorded.filter((image) => isKept(image) && !isOfPulledTags(image))
    evidence.keepImports(kept)
    for (const image of grantsRenamed ? kept : []) {
      const original = originalOf(image, evidence.importOf(image))
      if (original !== undefined) this.#originals.set(manifestKey(original), original)
    }
    return names
  }

  /** The original name may be gone, so the source labels identify it. */
  #grantRenamed(names: readonly LocalImage[]): void {
    const { catalog, evidence } = this.#options
    const renamed = names.filter(
      (image) => image.provenance === 'renamed' && (!this.proofOf(image) || this.isUnchecked(image)),
    )
    if (renamed.length === 0) return
    const registries = Map.groupBy(
      new Set([...catalog.registries(), ...names.map(({ registry }) => registry)]),
      withoutPort,
    )
    const held = new Set(
      names.flatMap((image) =>
        [image.digest, ...image.platforms].map((digest) => manifestKey({ ...image, digest })),
      ),
    )
    for (const image of renamed) {
      const originals = image.sources.flatMap((source) => {
        const [host = '', ...path] = source.split('/')
        const all = (registries.get(host) ?? []).map((registry) =>
          byDigest({ registry, repository: path.join('/') }, image.digest),
        )
        // A label omits the port, so only a name can tell two registries on one host apart.
        return all.length === 1 ? all : all.filter((one) => held.has(manifestKey(one)))
      })
      const basis =
        originals.find((one) => this.#isPublic(one)) ??
        (this.isUnchecked(image) ? originals.find((one) => this.#wasRefused(one)) : undefined)
      if (basis !== undefined)
        evidence.setImport(image, { proof: 'confirmed', basis: `${basis.registry}/${basis.repository}` })
      else for (const original of originals) this.#originals.set(manifestKey(original), original)
    }
  }

  #isPublic(original: HeldImage): boolean {
    const { evidence, settings } = this.#options
    return isServed(evidence.verdict(original)) || imageAccess(settings(), original).isOpen
  }

  /** An import is never requested from its registry, so a refusal shows that a node has pulled the image. A 404 does not. */
  #wasRefused(image: HeldImage): boolean {
    const verdict = this.#options.evidence.verdict(byDigest(image, image.digest))
    return verdict?.isPublic === false && verdict.source !== undefined
  }
}

/** The public image that is the basis of a name's grant, if any. */
export function originalOf({ digest }: HeldImage, record: ImportEvidence | undefined): HeldImage | undefined {
  const [registry = '', ...path] = record?.basis?.split('/') ?? []
  return path.length === 0 ? undefined : byDigest({ registry, repository: path.join('/') }, digest)
}
