import { hasDownloadQuota } from '../../adapters/upstream/download-quota.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import type { BlobName, LookupAnswer } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { RepositoryName } from '../access/rules/image-access.ts'

/** Containerd requests a pull's manifests within this time of its first request, even if they wait for a download slot. */
const pullMs = 600_000
const maxRepositories = 2_048

export interface PrivateManifestsOptions {
  readonly hostsOf: RegistryClient['allHostsOf']
  /** Whether any pod may pull the manifest. */
  readonly isOpen: (manifest: BlobName) => boolean
  readonly clock: Clock
}

const keyOf = ({ registry, repository }: RepositoryName) => `${registry}/${repository}`

/**
 * Leaves a private image's manifests to the registry that has resolved its name. Harbor blocks only an index's platform manifests, and
 * its retention policies count only downloads. The methods take names as containerd requests them.
 */
export class PrivateManifests {
  readonly #options: PrivateManifestsOptions
  /** The latest pull in each repository, because a request for a manifest does not name its pull. */
  readonly #pulls = createLru<string, { readonly by: 'registry' | 'cluster'; readonly atMs: number }>(
    maxRepositories,
  )

  constructor(options: PrivateManifestsOptions) {
    this.#options = options
  }

  /** Call with the response to each request of this node's containerd that resolves a name. */
  resolved(name: RepositoryName, answer: LookupAnswer): void {
    const [last, atMs] = [this.#pulls.peek(keyOf(name)), this.#options.clock.monotonicMs()]
    // Another pod's attempt must not send a pull that the cluster serves in an outage to a registry that may hang.
    const isServing = last?.by === 'cluster' && atMs - last.atMs < retryTimings.responseMs
    if (answer.found) this.#pulls.set(keyOf(name), { by: 'cluster', atMs })
    else if (answer.miss === 'private' && !isServing) this.#pulls.set(keyOf(name), { by: 'registry', atMs })
  }

  /** Whether containerd must download a manifest from the registry, although the cluster has it. Never rejects. */
  async isLeftToRegistry(manifest: BlobName): Promise<boolean> {
    const { hostsOf, isOpen, clock } = this.#options
    const pull = this.#pulls.peek(keyOf(manifest))
    if (pull?.by !== 'registry' || clock.monotonicMs() - pull.atMs > pullMs || isOpen(manifest)) return false
    const hosts = await hostsOf(manifest.registry).catch(() => undefined)
    return hosts?.length !== 0 && !hasDownloadQuota(manifest.registry, hosts ?? [])
  }
}
