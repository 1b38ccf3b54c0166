import { isRateLimit } from '../../adapters/upstream/classify.ts'
import { hasDownloadQuota } from '../../adapters/upstream/download-quota.ts'
import { silenceTiming } from '../../adapters/upstream/endpoint-state.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { probeWaitMs } from '../../adapters/upstream/upstream-reach.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName, LookupAnswer, MirrorEntry } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import { addedBy } from '../../base/core/store-view.ts'
import { upTo } from '../../base/system/within.ts'
import type { RepositoryName } from '../access/rules/image-access.ts'

/** Containerd requests a pull's manifests within this time of its first request, even if they wait for a download slot. */
const pullMs = 600_000
const maxRepositories = 2_048

export interface PrivateManifestsOptions {
  readonly client: Pick<RegistryClient, 'allHostsOf' | 'requestManifest'>
  /** Whether any pod may pull the manifest. */
  readonly isOpen: (manifest: BlobName) => boolean
  /** Whether a live node has it. */
  readonly isHeld: (manifest: BlobName) => boolean
  readonly clock: Clock
}

const keyOf = ({ registry, repository }: RepositoryName) => `${registry}/${repository}`

/**
 * Leaves a private image's manifests to the registry that has resolved its name. Harbor blocks only an index's platform manifests, and
 * its retention policies count only downloads. The methods take names as containerd requests them.
 *
 * If that download fails, the cluster serves the manifest, because the registry has already authorized the pull. Containerd reports only
 * the mirror's response to a download, so a failure is told from a block by its duration, or by Starling's own request.
 */
export class PrivateManifests {
  readonly #options: PrivateManifestsOptions
  /** The latest pull in each repository, because a request for a manifest does not name its pull. */
  readonly #pulls = createLru<string, { readonly by: 'registry' | 'cluster'; readonly atMs: number }>(
    maxRepositories,
  )
  /** The manifest that containerd is downloading from each repository, until it arrives or containerd sends another request. */
  readonly #downloads = createLru<string, { readonly digest: Digest; readonly sinceMs: number }>(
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

  /**
   * Call for each download that containerd requests. After a timeout, it requests the same manifest again: at the second entry, or in the
   * kubelet's retry. The cluster then serves the pull's other manifests too, because each would cost another timeout.
   */
  requested(part: BlobName, entry: MirrorEntry | undefined): void {
    const [key, atMs] = [keyOf(part), this.#options.clock.monotonicMs()]
    const download = this.#downloads.peek(key)
    const waitedMs = download?.digest === part.digest ? atMs - download.sinceMs : undefined
    if (waitedMs !== undefined && waitedMs >= silenceTiming.silentAfterMs && waitedMs <= pullMs)
      this.#pulls.set(key, { by: 'cluster', atMs })
    if (waitedMs === undefined || waitedMs >= silenceTiming.silentAfterMs || entry !== 'first')
      this.#downloads.delete(key)
  }

  storeChanged(change: StoreChange): void {
    const { blobs } = addedBy(change)
    for (const [key, { digest }] of [...this.#downloads])
      if (blobs.some((blob) => blob.digest === digest)) this.#downloads.delete(key)
  }

  /** Whether containerd must download a manifest from the registry, although the cluster has it. Never rejects. */
  async isLeftToRegistry(manifest: BlobName, entry?: MirrorEntry): Promise<boolean> {
    const { client, isOpen, clock } = this.#options
    const key = keyOf(manifest)
    const pull = this.#pulls.peek(key)
    if (pull?.by !== 'registry' || clock.monotonicMs() - pull.atMs > pullMs || isOpen(manifest)) return false
    const hosts = await client.allHostsOf(manifest.registry).catch(() => undefined)
    const isLeft = hosts?.length !== 0 && !hasDownloadQuota(manifest.registry, hosts ?? [])
    // Without a second entry, a block would look like a download without an end.
    if (isLeft && entry === 'first' && !this.#downloads.has(key))
      this.#downloads.set(key, { digest: manifest.digest, sinceMs: clock.monotonicMs() })
    return isLeft
  }

  /**
   * Decides about a manifest that containerd has failed to download. Never rejects.
   * @returns `failed` if the cluster may serve it, and `unexplained` if the registry may have blocked or refused it. Undefined unless
   * it was left to the registry.
   */
  async afterDownload(manifest: BlobName): Promise<'failed' | 'unexplained' | undefined> {
    const { client, isHeld } = this.#options
    const { registry, repository, digest: reference } = manifest
    const isLeft = await this.isLeftToRegistry(manifest)
    this.requested(manifest, 'second')
    if (!isLeft || !isHeld(manifest)) return isLeft ? 'unexplained' : undefined
    if (this.#pulls.peek(keyOf(manifest))?.by === 'cluster') return 'failed'
    // A known limit may have ended, and a failed connection may be Starling's alone. So only a new response counts.
    const request = client.requestManifest(registry, {
      repository,
      reference,
      method: 'GET',
      ignoresPause: true,
    })
    const status = (await upTo(probeWaitMs, request))?.at(-1)?.status ?? 'timeout'
    return isRateLimit(status) || Number(status) >= 500 ? 'failed' : 'unexplained'
  }
}
