import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { absentRepository } from './endpoints.ts'
import type { UnverifiedRegistries } from './unverified-registries.ts'

const maxRegistries = 256
const recheckMs = 60_000
/** Longer than a probe's own timeout, so that a firewall that drops packets counts too. */
const probeMs = 30_000
/** The registry must not learn a name that was only assigned locally. */
const probedName = { repository: absentRepository, tag: 'latest' }

export interface AirGapsOptions {
  readonly client: Pick<RegistryClient, 'failsForContainerd'>
  readonly unverified: Pick<UnverifiedRegistries, 'hasNeverResponded'>
  readonly clock: Clock
}

/** The registries that have never responded to Starling, and at which containerd fails too. */
export class AirGaps {
  /** Changes whenever a registry is found. */
  revision = 0
  readonly #options: AirGapsOptions
  readonly #probes = createLru<string, { readonly atMs: number; hasFailed: boolean }>(maxRegistries)

  constructor(options: AirGapsOptions) {
    this.#options = options
  }

  /** Never waits. It starts a probe in the background if the last result is old. */
  has(registry: string): boolean {
    const { client, unverified, clock } = this.#options
    if (!unverified.hasNeverResponded(registry)) return false
    const last = this.#probes.get(registry)
    if (last !== undefined && clock.monotonicMs() - last.atMs < recheckMs) return last.hasFailed
    const probe = { atMs: clock.monotonicMs(), hasFailed: last?.hasFailed ?? false }
    this.#probes.set(registry, probe)
    void client.failsForContainerd({ registry, ...probedName }, probeMs).then((hasFailed = false) => {
      if (hasFailed && !probe.hasFailed) this.revision += 1
      probe.hasFailed = hasFailed
    })
    return probe.hasFailed
  }
}
