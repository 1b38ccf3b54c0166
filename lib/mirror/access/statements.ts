import type { CatalogMark, CatalogService } from '../../base/core/cluster.ts'
import type { HeldImage } from './verdict.ts'

/** Marks are hashed, and all have this repository, so that they reveal no image name. */
const repository = 'starling/access'

export { repository as statementsRepository }

const withheldMark = (registry: string): CatalogMark => ({ registry, repository, text: 'withheld' })
const importMark = (image: HeldImage, tag: string): CatalogMark => ({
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
   * @param imports the imported names, each with its tag if it has one
   */
  announce(
    withholding: Iterable<string>,
    imports: readonly (HeldImage & { readonly tag: string | undefined })[],
  ): void {
    const names = imports.flatMap((image) =>
      [anyTag, image.tag ?? anyTag].map((tag) => importMark(image, tag)),
    )
    this.#catalog.setMarks([...Array.from(withholding, withheldMark), ...names], 'access')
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
