import { LRUCache } from 'lru-cache'
import type { Digest } from '../../../base/core/digest.ts'
import type { ParsedManifest } from '../../../base/core/manifest.ts'

/**
 * Caches parsed manifests across reconnects, since they are immutable. Entries are weighted by their number of
 * children.
 */
export class ManifestCache {
  readonly #parsed = new LRUCache<Digest, ParsedManifest | 'other'>({
    maxSize: 500_000,
    sizeCalculation: (parsed) => (parsed === 'other' ? 1 : 4 + parsed.children.length),
  })

  get(digest: Digest): ParsedManifest | 'other' | undefined {
    return this.#parsed.get(digest)
  }

  set(digest: Digest, parsed: ParsedManifest | 'other'): void {
    this.#parsed.set(digest, parsed)
  }
}
