import type { Digest } from '../../../base/core/digest.ts'

/** Maximum depth of references to follow. Nested indexes need three or four levels. */
export const maxDepth = 8

/** Breadth-first search from a digest, `maxDepth` steps deep. */
export function* reach(from: Digest, next: (digest: Digest) => Iterable<Digest>): Generator<Digest> {
  const found = new Set([from])
  yield from
  let [visited, levelEnd, depth] = [0, 1, 0]
  // A set's iterator also visits what is added meanwhile.
  for (const digest of found) {
    if (depth === maxDepth) break
    for (const each of next(digest)) {
      if (!found.has(each)) yield each
      found.add(each)
    }
    visited += 1
    if (visited < levelEnd) continue
    depth += 1
    levelEnd = found.size
  }
}
