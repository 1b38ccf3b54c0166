import type { Expectation, LocalOrigin } from '../../../base/core/cluster.ts'
import type { StoreBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { withoutPort } from '../../../base/core/image-labels.ts'
import { createLru } from '../../../base/core/lru.ts'
import { canonicalRegistry } from '../../../base/core/reference.ts'

/** Maximum number of tracked blob requests. After eviction, only images and labels attribute a blob to a registry. */
const maxExpected = 16_384

/** Beyond this many repositories, the source of a download counts as unknown until the blob is stored. */
const maxSources = 64

/** The repositories of a registry in a blob's source labels. */
export function labelledRepositories(registry: string, { repositories = [] }: StoreBlob): string[] {
  const prefix = `${withoutPort(registry)}/`
  return repositories.flatMap((name) => (name.startsWith(prefix) ? name.slice(prefix.length) : []))
}

/**
 * Attributes blobs to registries by containerd's source labels, because a blob may be stored before its image.
 * Labels omit the port, so `registry.example.com` may mean `registry.example.com:5000`. A label is therefore ignored if
 * a local image uses the same host with a port. A request recorded by `expect` includes the port and resolves the
 * ambiguity.
 */
export class SourceLabels {
  /** Hosts that appear with a port in local image names. */
  #withPort: ReadonlySet<string> = new Set()
  /** The registry from which each blob was requested, recorded only if it has a port. */
  readonly #expected = createLru<Digest, string>(maxExpected)
  /** A request never replaces an earlier one, whose download may still be running. */
  readonly #requested = createLru<Digest, LocalOrigin['requestedFrom']>(maxExpected)
  /** Blobs requested for excluded images. Their source labels are ignored. */
  readonly #excluded = createLru<Digest, true>(maxExpected)

  /** Records that a local client requested a blob from this registry, before the blob is stored. */
  expect(registry: string, digest: Digest, { isExcluded = false, repository }: Expectation): void {
    if (isExcluded) this.#excluded.set(digest, true)
    const known = this.#requested.get(digest) ?? []
    const isKnown = known.some((name) => name.registry === registry && name.repository === repository)
    if (repository !== undefined && !isKnown && known.length <= maxSources)
      this.#requested.set(digest, [...known, { registry, repository }])
    if (withoutPort(registry) !== registry) this.#expected.set(digest, registry)
  }

  /** Updates the registries used by local images. Returns the hosts whose labels became ambiguous or unambiguous. */
  setNamed(registries: Iterable<string>): ReadonlySet<string> {
    const withPort = new Set(
      [...registries].filter((registry) => withoutPort(registry) !== registry).map(withoutPort),
    )
    const changed = withPort.symmetricDifference(this.#withPort)
    this.#withPort = withPort
    return changed
  }

  requestedFrom(digest: Digest): LocalOrigin['requestedFrom'] {
    const known = this.#requested.peek(digest) ?? []
    return known.length > maxSources ? [] : known
  }

  /** The blob's own labels now name its source. */
  stored(digest: Digest): void {
    this.#requested.delete(digest)
  }

  registriesOf({ digest, sources }: StoreBlob): string[] {
    if (this.#excluded.has(digest)) return []
    const expected = this.#expected.peek(digest)
    return sources.map(canonicalRegistry).flatMap((host) => {
      if (expected !== undefined && withoutPort(expected) === host) return [expected]
      return this.#withPort.has(host) ? [] : [host]
    })
  }
}
