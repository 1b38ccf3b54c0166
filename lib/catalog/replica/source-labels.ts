import type { Expectation } from '../../core/cluster.ts'
import type { StoreBlob } from '../../core/content-store.ts'
import type { Digest } from '../../core/digest.ts'
import { createLru } from '../../core/lru.ts'
import { canonicalRegistry } from '../../core/reference.ts'

/** Maximum number of tracked blob requests. After eviction, only images and labels attribute a blob to a registry. */
const maxExpected = 16_384

/** The host of a registry without its port, as containerd's source label has it. */
function hostOf(registry: string): string {
  return registry.replace(/:\d+$/, '')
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
  /**
   * The repository of the latest request for each blob. Containerd runs one download per blob, so that request is its
   * source.
   */
  readonly #repositories = createLru<Digest, string>(maxExpected)
  /** Blobs requested for excluded images. Their source labels are ignored. */
  readonly #excluded = createLru<Digest, true>(maxExpected)

  /** Records that a local client requested a blob from this registry, before the blob is stored. */
  expect(registry: string, digest: Digest, { isExcluded = false, repository }: Expectation): void {
    if (isExcluded) this.#excluded.set(digest, true)
    if (repository !== undefined) this.#repositories.set(digest, `${registry}/${repository}`)
    if (hostOf(registry) !== registry) this.#expected.set(digest, registry)
  }

  /** Updates the registries used by local images. Returns the hosts whose labels became ambiguous or unambiguous. */
  setNamed(registries: Iterable<string>): ReadonlySet<string> {
    const withPort = new Set([...registries].filter((registry) => hostOf(registry) !== registry).map(hostOf))
    const changed = withPort.symmetricDifference(this.#withPort)
    this.#withPort = withPort
    return changed
  }

  /**
   * Returns the repositories from which this node pulled, or is pulling, a blob. Returns undefined if no label or
   * request identifies one, as after an import.
   */
  repositoriesOf(
    registry: string,
    digest: Digest,
    blob: StoreBlob | undefined,
  ): readonly string[] | undefined {
    const of = (place: string, names: readonly string[] = []) =>
      names.filter((name) => name.startsWith(`${place}/`)).map((name) => name.slice(place.length + 1))
    const labelled = of(hostOf(registry), blob?.repositories)
    if (labelled.length > 0) return labelled
    const wanted = of(registry, [this.#repositories.peek(digest) ?? ''])
    return wanted.length > 0 ? wanted : undefined
  }

  registriesOf({ digest, sources }: StoreBlob): string[] {
    if (this.#excluded.has(digest)) return []
    const expected = this.#expected.peek(digest)
    return sources.map(canonicalRegistry).flatMap((host) => {
      if (expected !== undefined && hostOf(expected) === host) return [expected]
      return this.#withPort.has(host) ? [] : [host]
    })
  }
}
