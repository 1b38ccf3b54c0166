import { LRUCache } from 'lru-cache'
import type { AnonymousProbeResult } from '../../adapters/upstream/registry-client.ts'
import { rightsOf } from '../../base/core/client.ts'
import { type CatalogService, isUsablyHeld, type TagName } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { type BlobName, isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Platform } from '../../base/core/platform.ts'
import type { Clock } from '../../base/core/ports.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import { addedBy } from '../../base/core/store-view.ts'
import { upTo } from '../../base/system/within.ts'
import type { MachineTags } from './machine-tags.ts'

/** Limits how long these checks delay a pull. After it, peers resolve the tag, so a distant peer fails no pull. */
const lookupBudgetMs = 4000
const maxAttempts = 256

export interface TagSourceOptions {
  readonly catalog: Pick<CatalogService, 'hasLocal' | 'findHolders'>
  readonly machineTags: Pick<MachineTags, 'partsOf'>
  readonly quarantine: { has(peerId: PeerId): boolean; size(): number }
  /** Requests a tag from the registry without credentials. */
  readonly probe: (name: TagName) => Promise<AnonymousProbeResult>
  readonly clock: Clock
}

/** A tag that the cluster knows, as the local client requested it. */
export interface KnownTag extends TagName {
  readonly digest: Digest
  readonly platform?: Platform | undefined
  /** The monotonic time at which the lookup began. */
  readonly startedMs: number
}

/** The recent pulls of one tag on this node. */
interface DelegatedPull extends BlobName {
  parts: ReadonlySet<Digest>
  /** The parts that the mirror did not serve, and that have not reached the store since. */
  readonly unserved: Set<Digest>
  /** When the tag was delegated to the registry. Cleared by a request by digest, which shows that the tag was resolved. */
  delegatedMs?: number | undefined
}

/**
 * Decides whether peers or the registry resolve a tag that the cluster knows. Containerd keeps the digest that it gets first,
 * and the registry may have deleted that image. So the registry resolves the tag if the cluster cannot serve every part.
 * If the registry cannot resolve it, peers still do: the pull may succeed, because containerd skips layers that it has unpacked.
 */
export class TagSource {
  readonly #options: TagSourceOptions
  readonly #attempts: LRUCache<string, DelegatedPull>

  constructor(options: TagSourceOptions) {
    this.#options = options
    const perf = { now: () => options.clock.monotonicMs() }
    this.#attempts = new LRUCache({ max: maxAttempts, ttl: retryTimings.pullMs, ttlResolution: 0, perf })
  }

  /** A source that knows none of this node's pulls, so that it treats a request as a first attempt. */
  withoutHistory(): TagSource {
    return new TagSource(this.#options)
  }

  /** Returns why the registry must resolve the tag, or undefined if peers may. */
  async whyRegistry(known: KnownTag): Promise<string | undefined> {
    const { catalog, quarantine, machineTags, probe, clock } = this.#options
    const { registry, repository, tag, digest, platform, startedMs } = known
    const inTime = <T>(work: Promise<T>) => upTo(startedMs + lookupBudgetMs - clock.monotonicMs(), work)
    const parts = (await inTime(machineTags.partsOf(known, digest, platform))) ?? [digest]
    const name = `${registry}/${repository}:${tag}`
    const attempt = this.#attemptOf(name, known, parts)
    const gaps = parts.filter((part) => !isUsablyHeld(catalog, quarantine, registry, part))
    const [lacking = [...attempt.unserved][0]] = gaps
    if (lacking === undefined) return undefined
    const result = (await inTime(probe({ registry, repository, tag }))) ?? 'unknown'
    const needsMissingPart = gaps.some((part) => attempt.unserved.has(part))
    if (!this.#usesRegistry(attempt, result, needsMissingPart)) return undefined
    const cause =
      gaps.length > 0 ? `no live node holds ${lacking}` : `peers recently failed to serve ${lacking}`
    return `the registry resolves ${name}, because ${cause} of the cluster's image`
  }

  /** @param needsMissingPart an earlier pull requested a part that no node holds, so peers alone cannot finish this one */
  #usesRegistry(attempt: DelegatedPull, result: AnonymousProbeResult, needsMissingPart: boolean): boolean {
    const nowMs = this.#options.clock.monotonicMs()
    switch (result) {
      case 'given':
        return true
      case 'no-upstream':
        return false
      case 'refused':
        // Containerd may have credentials. If the registry does not resolve the tag with them either, the retry uses the cluster's digest.
        attempt.delegatedMs ??= nowMs
        return needsMissingPart || nowMs - attempt.delegatedMs < retryTimings.backOffMs
      default:
        // Containerd may reach a registry that Starling cannot. Pulls that keep failing alternate between the sources.
        if (needsMissingPart) attempt.unserved.clear()
        return needsMissingPart
    }
  }

  requested(report: RequestReport): void {
    const request =
      !rightsOf(report).downloadsForNode || this.#attempts.size === 0 ? undefined : report.content
    if (request === undefined || !isDigest(request.target)) return
    const { target, repository } = request
    const isUnserved = isMiss(report) || report.incomplete
    for (const attempt of this.#attempts.values()) {
      if (attempt.registry !== report.registry) continue
      const isPart = attempt.parts.has(target)
      if (isPart || attempt.repository === repository) attempt.delegatedMs = undefined
      if (!isPart) continue
      if (isUnserved && !this.#options.catalog.hasLocal(attempt.registry, target))
        attempt.unserved.add(target)
      else attempt.unserved.delete(target)
    }
  }

  storeChanged(change: StoreChange): void {
    const { blobs } = addedBy(change)
    for (const { unserved } of this.#attempts.values())
      if (unserved.size > 0) for (const { digest } of blobs) unserved.delete(digest)
  }

  #attemptOf(
    name: string,
    { registry, repository, digest }: KnownTag,
    parts: readonly Digest[],
  ): DelegatedPull {
    const known = this.#attempts.get(name)
    const fresh = { registry, repository, digest, parts: new Set(parts), unserved: new Set<Digest>() }
    const attempt = known?.digest === digest ? known : fresh
    attempt.parts = fresh.parts
    // Each retry renews the entry, so that it cannot expire during the kubelet's backoff.
    this.#attempts.set(name, attempt)
    return attempt
  }
}
