import type { OutageCheck, OutageCheckMode } from '../../adapters/upstream/outage-check.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { upTo } from '../../base/system/within.ts'
import type { EvidenceReport } from './messages.ts'
import {
  failsForAll,
  type OutageVerdict,
  outageVerdict,
  type Testimony,
  type WitnessReport,
} from './rules/witness-reports.ts'
import type { SharedEvidence } from './shared-evidence.ts'
import { type HeldImage, keyOf, type ManifestName } from './verdict.ts'

const maxChecks = 256
const ownHeadStartMs = 500

/** One query of the peers about a registry. It names the image of its first caller. */
interface Hearing {
  /** It grows until `recipients` resolves. */
  readonly reports: WitnessReport[]
  readonly recipients: Promise<number>
}

/**
 * Establishes that a registry fails for other nodes too. A missing report is no proof of that. All images of a registry share
 * a running query of the peers. Each has its own check on this node, because a registry may fail for only one repository.
 */
export class OutageWitnesses {
  readonly #client: Pick<RegistryClient, 'checkOutage'>
  readonly #peers: SharedEvidence
  readonly #running = new Map<string, Promise<OutageCheck>>()
  readonly #hearings = new Map<string, Hearing>()

  constructor(client: Pick<RegistryClient, 'checkOutage'>, peers: SharedEvidence) {
    this.#client = client
    this.#peers = peers
  }

  /** This node's own view. Never rejects. */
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
    return own !== 'up' && own !== 'limited' && (await this.confirm(image, timeoutMs)) === 'down'
  }

  /** Applies `outageVerdict`. Never rejects. */
  async confirm(image: HeldImage, timeoutMs: number): Promise<OutageVerdict> {
    return outageVerdict(await this.#hear(image, this.check(image), timeoutMs))
  }

  /** Applies `failsForAll`. No peer requests a registry that serves this node promptly. Never rejects. */
  async failsForAll(
    image: HeldImage,
    timeoutMs: number,
    mode: OutageCheckMode,
  ): Promise<boolean | undefined> {
    const own = this.check(image, mode)
    if ((await upTo(ownHeadStartMs, own)) === 'up') return undefined
    return failsForAll(await this.#hear(image, own, timeoutMs - ownHeadStartMs))
  }

  async #hear(image: HeldImage, checking: Promise<OutageCheck>, timeoutMs: number): Promise<Testimony> {
    const hearing = this.#hearingOf(image)
    const [own, recipients] = await Promise.all([checking, upTo(timeoutMs, hearing.recipients)])
    return { own, reports: hearing.reports, isAlone: recipients === 0 }
  }

  /** Reports end with their query. After a recovery, an earlier one would select an old build for a node that only lacks a route. */
  #hearingOf(image: HeldImage): Hearing {
    return this.#hearings.getOrInsertComputed(image.registry, () => {
      const reports: WitnessReport[] = []
      const asking = this.#peers.learn(image, 'cluster', 'recheck', (report) =>
        reports.push(...viewIn(report)),
      )
      return { reports, recipients: asking.finally(() => this.#hearings.delete(image.registry)) }
    })
  }
}

function viewIn({ isRegistryUp, isRegistryDown, isRegistryLimited }: EvidenceReport): WitnessReport[] {
  if (!isRegistryUp) return isRegistryDown ? ['down'] : []
  return [isRegistryLimited ? 'limited' : 'up']
}
