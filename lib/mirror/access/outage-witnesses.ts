import type { OutageCheck, OutageCheckMode } from '../../adapters/upstream/outage-check.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { upTo } from '../../base/system/within.ts'
import type { SharedEvidence } from './shared-evidence.ts'
import { type HeldImage, keyOf, type ManifestName } from './verdict.ts'

const maxChecks = 256
const ownHeadStartMs = 500

/** Establishes the outage that `public.duringOutage` requires. A missing report is no proof of one. */
export class OutageWitnesses {
  readonly #client: Pick<RegistryClient, 'checkOutage'>
  readonly #peers: SharedEvidence
  readonly #running = new Map<string, Promise<OutageCheck>>()

  constructor(client: Pick<RegistryClient, 'checkOutage'>, peers: SharedEvidence) {
    this.#client = client
    this.#peers = peers
  }

  /** This node's own view. Concurrent callers share the requests. Never rejects. */
  async check(name: ManifestName, mode: OutageCheckMode = 'usual'): Promise<OutageCheck> {
    const key = `${keyOf(name)} ${mode}`
    if (!this.#running.has(key) && this.#running.size < maxChecks)
      this.#running.set(
        key,
        this.#client.checkOutage(name, mode).finally(() => this.#running.delete(key)),
      )
    return this.#running.get(key) ?? 'unclear'
  }

  /** Like `confirm`, but no peer requests a registry that responds promptly to this node. Never rejects. */
  async isDown(image: HeldImage, timeoutMs: number): Promise<boolean> {
    const own = await upTo(ownHeadStartMs, this.check(image))
    return own !== 'up' && (await this.confirm(image, timeoutMs)) === 'down'
  }

  /** `down` only if every host fails for this node and for a peer, unless it has none, and if no peer reaches one. Never rejects. */
  async confirm(image: HeldImage, timeoutMs: number): Promise<OutageCheck | 'up-for-peer'> {
    const reports = { up: 0, down: 0 }
    const asking = this.#peers.learn(image, 'cluster', 'recheck', ({ isRegistryUp, isRegistryDown }) => {
      if (isRegistryUp) reports.up++
      if (isRegistryDown) reports.down++
    })
    const [own, recipients] = await Promise.all([this.check(image), upTo(timeoutMs, asking)])
    if (own === 'up') return own
    if (reports.up > 0) return 'up-for-peer'
    return reports.down > 0 || recipients === 0 ? own : 'unclear'
  }
}
