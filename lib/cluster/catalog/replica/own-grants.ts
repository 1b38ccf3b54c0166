import type { Grant } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { MultiMap } from '../../../base/core/multi-map.ts'
import type { TagPair } from './elements.ts'
import { tagsOfGrant } from './listed-names.ts'

type OwnPair = TagPair & { readonly registry: string }

/** This node's grants, as pairs with a reserved tag. Each change returns the pairs whose offer may have changed. */
export class OwnGrants {
  readonly #byGroup = new Map<string, readonly OwnPair[]>()
  /** Several groups may have equal pairs. */
  readonly #byDigest = new MultiMap<Digest, OwnPair>()

  offers(registry: string, { repository, tag, digest }: TagPair): boolean {
    return this.of(digest).some(
      (one) => one.registry === registry && one.repository === repository && one.tag === tag,
    )
  }

  of(digest: Digest): readonly OwnPair[] {
    return this.#byDigest.of(digest)
  }

  all(): TagPair[] {
    return [...this.#byGroup.values()].flat()
  }

  /** Replaces the grants of one group, at a cost that does not depend on the others. */
  replace(grants: readonly Grant[], group: string): TagPair[] {
    const before = this.#byGroup.get(group) ?? []
    const pairs = grants.flatMap(({ registry, repository, digest, kind }) =>
      tagsOfGrant(kind).map((tag) => ({ registry, repository, tag, digest })),
    )
    const isMissing = (pair: OwnPair) => !this.offers(pair.registry, pair)
    const added = pairs.filter(isMissing)
    for (const pair of before) this.#byDigest.remove(pair.digest, pair)
    for (const pair of pairs) this.#byDigest.add(pair.digest, pair)
    if (pairs.length === 0) this.#byGroup.delete(group)
    else this.#byGroup.set(group, pairs)
    return [...before.filter(isMissing), ...added]
  }
}
