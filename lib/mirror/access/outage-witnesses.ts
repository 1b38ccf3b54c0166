import type { OutageCheck, OutageCheckMode } from '../../adapters/upstream/outage-check.ts'
import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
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
/** The peers' reports about a registry count for this long after the query has begun. */
const sharedMs = 2_000

/** One query of the peers about a registry. It names the image of its first caller. */
interface Hearing {
  readonly startedMs: number
  isRunning: boolean
  /** It grows until `recipients` resolves. */
  readonly reports: WitnessReport[]
  readonly recipients: Promise<number>
}

/**
 * Establishes that a registry fails for other nodes too. A missing report is no proof of that. All images of a registry share
 * the peers' reports. Each has its own check on this node, because a registry may fail for only one repository.
 */
export class OutageWitnesses {
  readonly #client: Pick<RegistryClient, 'checkOutage'>
  readonly #peers: SharedEvidence
  readonly #running = new Map<string, Promise<OutageCheck>>()
  readonly #hearings = createLru<string, Hearing>(maxChecks)
  readonly #clock: Clock

  constructor(client: Pick<RegistryClient, 'checkOutage'>, peers: SharedEvidence, clock: Clock) {
    this.#clock = clock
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

  #hearingOf(image: HeldImage): Hearing {
    const [known, startedMs] = [this.#hearings.get(image.registry), this.#clock.monotonicMs()]
    // A peer that does not know the first caller's image reports nothing, but it may know the next one.
    if (known?.isRunning || (known?.reports.length && startedMs - known.startedMs < sharedMs)) return known
    const reports: WitnessReport[] = []
    const recipients = this.#peers
      .learn(image, 'cluster', 'recheck', (report) => reports.push(...viewIn(report)))
      .finally(() => {
        hearing.isRunning = false
      })
    const hearing = { startedMs, isRunning: true, reports, recipients }
    this.#hearings.set(image.registry, hearing)
    return hearing
  }
}

function viewIn({ isRegistryUp, isRegistryDown, isRegistryLimited }: EvidenceReport): WitnessReport[] {
  if (!isRegistryUp) return isRegistryDown ? ['down'] : []
  return [isRegistryLimited ? 'limited' : 'up']
}
