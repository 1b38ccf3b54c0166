import { createLru } from '../../base/core/lru.ts'
import { type RateLimit, stopsLookups } from '../../base/core/rate-limit.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import type { AnonymousSession } from './anonymous-session.ts'
import type { ManifestName } from './image-probe.ts'

const maxRegistries = 1_024

type PulledRepository = Pick<ManifestName, 'registry' | 'repository'>
const keyOf = ({ registry, repository }: PulledRepository) => `${registry}/${repository}`

/**
 * The rate limits of each registry, and the moments of their rechecks. A registry may admit only one pull at a time, which a recheck
 * must not take from the next one. So it only ever follows an attempt of containerd, and a limit expires if no pull meets it.
 */
export class LimitedRegistries implements Disposable {
  readonly #session: AnonymousSession
  readonly #lookUpHosts: (registry: string) => Promise<unknown>
  readonly #hosts = createLru<string, readonly UpstreamHost[]>(maxRegistries)
  /** By repository, the wait for the result of a pull that was left to containerd. */
  readonly #pulls = new Map<string, NodeJS.Timeout>()

  /** @param lookUpHosts leads to a call of `setHosts` */
  constructor(session: AnonymousSession, lookUpHosts: (registry: string) => Promise<unknown>) {
    this.#session = session
    this.#lookUpHosts = lookUpHosts
  }

  setHosts(registry: string, hosts: readonly UpstreamHost[] | undefined): void {
    this.#hosts.set(registry, hosts)
  }

  /** See `UpstreamReach.limitOf`. */
  of(registry: string): RateLimit | undefined {
    return this.#session.limits.of(this.#hostsOf(registry))
  }

  /** The registries that have a limit. */
  registries(): string[] {
    return [...this.#hosts.keys()].filter((registry) => this.of(registry) !== undefined)
  }

  /** See `RateLimits.hostsBehind`. */
  hostsBehind(registry: string): UpstreamHost[] | undefined {
    return this.#session.limits.hostsBehind(this.#hostsOf(registry))
  }

  /** Call when containerd has just failed at the registry, which shows that it admits no pull now. Never rejects. */
  async recheck(registry: string): Promise<void> {
    if (!this.#session.limits.isDue(this.#hostsOf(registry))) return
    // A host that the operator has removed must get no further request.
    await this.#lookUpHosts(registry).catch(() => this.setHosts(registry, undefined))
    await this.#session.limits.recheck(this.#hostsOf(registry))
  }

  /** Call when the mirror leaves a name to the registry. Unless that pull fails soon, the registry has admitted it. */
  pullBegan(name: PulledRepository): void {
    if (!stopsLookups(this.of(name.registry)) || this.#pulls.size >= maxRegistries) return
    this.#pulls.getOrInsertComputed(keyOf(name), () =>
      setTimeout(() => this.pullProceeds(name), retryTimings.pauseMs).unref(),
    )
  }

  /** Call when containerd downloads from a repository. If the registry has resolved that pull, its limit may have ended. */
  pullProceeds(name: PulledRepository): void {
    if (this.#end(name)) this.#session.limits.resume(this.#hostsOf(name.registry))
  }

  /** Call when containerd has failed to resolve a name. */
  pullFailed(name: PulledRepository): void {
    this.#end(name)
    void this.recheck(name.registry)
  }

  /** Returns whether the repository had a pull without a result. */
  #end(name: PulledRepository): boolean {
    clearTimeout(this.#pulls.get(keyOf(name)))
    return this.#pulls.delete(keyOf(name))
  }

  [Symbol.dispose](): void {
    for (const timer of this.#pulls.values()) clearTimeout(timer)
  }

  #hostsOf(registry: string): readonly UpstreamHost[] {
    return this.#hosts.peek(registry) ?? []
  }
}
