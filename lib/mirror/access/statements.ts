import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { manifestsOf } from './held-names.ts'
import type { LocalImage } from './imported-images.ts'
import type { HeldImage } from './verdict.ts'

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

/** The facts that nodes announce besides their grants. They travel as marks. */
export class Statements {
  readonly #catalog: Pick<CatalogService, 'setMarks' | 'markedPeers'>

  constructor(catalog: Pick<CatalogService, 'setMarks' | 'markedPeers'>) {
    this.#catalog = catalog
  }

  /**
   * Replaces this node's statements.
   * @param withholding the registries that have withheld an image from this node
   * @param imports the names that count as imports
   */
  announce(withholding: Iterable<string>, imports: readonly LocalImage[]): void {
    const marks = [
      ...Array.from(withholding, withheldMark),
      ...imports.map((image) => importMark(image, image.tag ?? anyTag)),
      ...imports.flatMap(manifestsOf).map((manifest) => importMark(manifest, anyTag)),
    ]
    this.#catalog.setMarks(marks, 'access')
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
