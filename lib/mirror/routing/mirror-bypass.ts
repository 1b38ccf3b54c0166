import type { BlobName, Claim } from '../../base/core/lookup.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { CpuShares } from './cpu-shares.ts'
import type { Fallback } from './fallback.ts'
import { compareOwnRate } from './ranking/own-bottleneck.ts'
import type { OwnSample } from './ranking/own-downloads.ts'
import { type Comparison, provingTrial } from './ranking/registry-comparison.ts'
import type { Situation } from './ranking/situation.ts'
import type { Sources } from './ranking/sources.ts'
import type { RateService } from './rates/service.ts'

export interface MirrorBypassOptions {
  readonly self: () => PeerId
  readonly sources: Sources
  readonly cpu: Pick<CpuShares, 'isOverloadEven'>
  readonly fallback: Pick<Fallback, 'mayTry'>
  readonly rates: Pick<RateService, 'samples'>
  readonly holderOf: (blob: BlobName) => PeerId | undefined
  readonly settings: () => { readonly isMetered: boolean }
  readonly clock: Clock
}

/** Sends the rest of a pull to the registry once a trial has shown that this node's mirror, which lacks CPU time, is slower. */
export class MirrorBypass {
  /** When a lack of CPU time has last slowed a long pull. */
  starvedAtMs = Number.NEGATIVE_INFINITY
  readonly #options: MirrorBypassOptions

  constructor(options: MirrorBypassOptions) {
    this.#options = options
  }

  /** Records the progress of a starved pull. Returns its comparison with the registry, unless it must stay with peers. */
  progressed({ pull, progress }: Situation, remainingBytes: number): Comparison | undefined {
    const { self, settings, rates, cpu, clock } = this.#options
    const nowMs = clock.monotonicMs()
    const comparison = compareOwnRate(pull, self(), remainingBytes)
    if (comparison === undefined) return undefined
    this.starvedAtMs = nowMs
    if (settings().isMetered || !progress.canFallBack) return undefined
    if (!pull.load.isFarBehind || cpu.isOverloadEven) return undefined
    if (provingTrial(comparison, rates.samples(progress.registry), nowMs)) pull.bypassMirror(nowMs)
    return comparison
  }

  /** Applies a trial's result immediately, because containerd's next requests precede the next progress report. */
  measured({ registry, against, isFaster }: OwnSample): void {
    const { self, sources, clock } = this.#options
    if (against !== self() || !isFaster) return
    for (const pull of sources.pulls.active(clock.monotonicMs()))
      if (pull.name.registry === registry && pull.load.isBottleneck) pull.bypassMirror(clock.monotonicMs())
  }

  /** Sends a request of a bypassed pull to the registry. False if only peers may have the blob. */
  async divert(blob: BlobName, claim: Claim): Promise<boolean> {
    const { sources, fallback, holderOf, clock } = this.#options
    if (!(await fallback.mayTry(blob, holderOf(blob)))) return false
    sources.own.started(blob, claim, clock.monotonicMs())
    sources.registries.sentToRegistry(blob.digest, clock.monotonicMs())
    return true
  }
}
