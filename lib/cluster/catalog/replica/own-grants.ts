import type { Grant } from '../../../base/core/cluster.ts'
import { pairText, type TagPair } from './elements.ts'
import { tagsOfGrant } from './listed-names.ts'

/** This node's grants, as pairs with a reserved tag. Each change returns the pairs whose offer may have changed. */
export class OwnGrants {
  /** By registry and `pairText`. */
  #pairs = new Map<string, TagPair>()
  #isOffered = false

  offers(registry: string, pair: TagPair): boolean {
    return this.#isOffered && this.#pairs.has(`${registry}/${pairText(pair)}`)
  }

  all(): TagPair[] {
    return [...this.#pairs.values()]
  }

  replace(grants: readonly Grant[]): TagPair[] {
    const before = this.#pairs
    this.#pairs = new Map()
    for (const { registry, repository, digest, kind } of grants)
      for (const tag of tagsOfGrant(kind)) {
        const pair = { repository, tag, digest }
        this.#pairs.set(`${registry}/${pairText(pair)}`, pair)
      }
    return [...before, ...this.#pairs].flatMap(([key, pair]) =>
      before.has(key) && this.#pairs.has(key) ? [] : [pair],
    )
  }

  offer(isOffered: boolean): TagPair[] {
    const changed = isOffered === this.#isOffered ? [] : this.all()
    this.#isOffered = isOffered
    return changed
  }
}
