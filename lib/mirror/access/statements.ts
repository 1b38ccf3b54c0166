import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { manifestKeysOf, manifestsOf } from './held-names.ts'
import type { LocalImage } from './imported-images.ts'
import { type HeldImage, manifestKey } from './verdict.ts'

/** Marks are hashed, and all have this repository, so that they reveal no image name. */
const repository = 'starling/access'

export { repository as statementsRepository }

const withheldMark = (registry: string): CatalogMark => ({ registry, repository, text: 'withheld' })
const importMark = (image: BlobName, tag: string): CatalogMark => ({
  registry: image.registry,
  repository,
  text: `imported ${image.repository}:${tag}@${image.digest}`,
})
/** Shows that a node has imported the manifest under any name. */
const anyTag = '*'
/** The node's import of the manifest is another tool's, a local build, or a copy. */
const foreignMark = (image: BlobName): CatalogMark => ({
  registry: image.registry,
  repository,
  text: `foreign ${image.repository}@${image.digest}`,
})

/** The facts that nodes announce besides their grants. They travel as marks. */
export class Statements {
  readonly #catalog: Pick<CatalogService, 'setMarks' | 'markedPeers'>
  /** The manifests that Starling has imported on this node, by `manifestKey`. */
  #ownImports = new Set<string>()

  constructor(catalog: Pick<CatalogService, 'setMarks' | 'markedPeers'>) {
    this.#catalog = catalog
  }

  /**
   * Replaces this node's statements.
   * @param withholding the registries that have withheld an image from this node
   * @param imports the names that count as imports
   */
  announce(withholding: Iterable<string>, imports: readonly LocalImage[]): void {
    this.#ownImports = new Set(
      imports.filter(({ stored }) => stored.importer === 'starling').flatMap(manifestKeysOf),
    )
    const manifests = imports.flatMap(manifestsOf)
    const marks = [
      ...Array.from(withholding, withheldMark),
      ...imports.map((image) => importMark(image, image.tag ?? anyTag)),
      ...manifests.map((manifest) => importMark(manifest, anyTag)),
      ...manifests.filter((manifest) => !this.#ownImports.has(manifestKey(manifest))).map(foreignMark),
    ]
    this.#catalog.setMarks(marks, 'access')
  }

  /** Whether Starling itself has imported the manifest, on this node or a live peer. */
  isOwnImport(image: BlobName): boolean {
    if (this.#ownImports.has(manifestKey(image))) return true
    const foreign = new Set(this.#catalog.markedPeers(foreignMark(image)))
    return this.#catalog.markedPeers(importMark(image, anyTag)).some((peerId) => !foreign.has(peerId))
  }

  hasWithheldFromPeer(registry: string): boolean {
    return this.#catalog.markedPeers(withheldMark(registry)).length > 0
  }

  /** Whether the peers that have imported a manifest have done so only under other tags. */
  excludesTag(image: HeldImage): boolean {
    const isMarked = (tag: string) => this.#catalog.markedPeers(importMark(image, tag)).length > 0
    return isMarked(anyTag) && !isMarked(image.reference)
  }
}
