import { LRUCache } from 'lru-cache'
import type { PeerId } from '../../core/peer-id.ts'
import { sourcePolicy } from './policy.ts'

export const maxRegistries = 64
/** Only the nodes that have downloaded last are kept for each registry. */
export const maxSamples = 8

/** The rate of one node's latest downloads from a registry. */
export interface RateSample {
  readonly node: PeerId
  readonly bytesPerSecond: number
  /** False if latency or invisible data may have dominated, so that the rate is only a lower bound. */
  readonly isMeasured: boolean
  /** In this node's monotonic time. */
  readonly endMs: number
  readonly durationMs: number
  /** For a trial: the slow source with which it was compared. */
  readonly against?: PeerId | undefined
  /** The trial has found the registry clearly faster than that source. */
  readonly isFaster?: boolean | undefined
  /** For a trial with a small blob: the source's highest `registryRate` during it. */
  readonly besideRate?: number | undefined
}

/** The rate that a trial shows for the registry. A leader's download beside it may have taken most of a shared link. */
export function trialRate({ bytesPerSecond, besideRate = 0 }: RateSample): number {
  return Math.max(bytesPerSecond, besideRate)
}

/** The rates that the nodes of this zone have seen, one for each node and registry. */
export class ZoneRates {
  readonly #samples = new LRUCache<string, readonly RateSample[]>({ max: maxRegistries })

  /** Newest first. */
  of(registry: string, nowMs: number): readonly RateSample[] {
    return (this.#samples.get(registry) ?? []).filter(({ endMs }) => nowMs - endMs < sourcePolicy.rateAgeMs)
  }

  registries(): string[] {
    return [...this.#samples.keys()]
  }

  /** Returns whether the sample has replaced its node's previous one. */
  add(registry: string, sample: RateSample): boolean {
    const samples = this.#samples.get(registry) ?? []
    const known = samples.find(({ node }) => node === sample.node)
    if (known !== undefined && !replaces(sample, known)) return false
    const all = [sample, ...samples.filter((one) => one !== known)]
    this.#samples.set(registry, all.sort((a, b) => b.endMs - a.endMs).slice(0, maxSamples))
    return true
  }
}

/**
 * A low lower bound does not contradict a higher rate. A trial is always kept, because other nodes wait for it. Downloads
 * that were running beside it do not replace its result, or the same pull would pay for another trial.
 */
function replaces(sample: RateSample, known: RateSample): boolean {
  const ranBeside = sample.against === undefined && sample.endMs - sample.durationMs < known.endMs
  if (ranBeside && known.against !== undefined && known.isMeasured) return false
  const isInformative =
    sample.isMeasured || sample.against !== undefined || sample.bytesPerSecond >= known.bytesPerSecond
  return isInformative && sample.endMs >= known.endMs
}

/** The slow source that the registry is compared with. */
export interface Suspect {
  readonly peerId: PeerId
  /** The rate at which it delivers. */
  readonly bytesPerSecond: number
  /** The rate for all its peers if its link is what limits it, and otherwise 0. */
  readonly uploadRate: number
  /** If it leads in this zone: the rate at which data from the registry arrives through it. Otherwise 0. */
  readonly registryRate: number
  /** It leads in place of a node that was slow too. */
  readonly isReplacement: boolean
  /** This node's own trials since this time are valid for it, whatever other nodes have seen. */
  readonly ownTrialsSinceMs: number
}

/**
 * One slow node proves nothing about a registry, so the best rate since the last two nodes measured it counts.
 * @param samples newest first
 */
export function bestRecentRate(samples: readonly RateSample[]): Pick<RateSample, 'bytesPerSecond' | 'endMs'> {
  const sinceMs = samples.filter(({ isMeasured }) => isMeasured)[1]?.endMs ?? Number.NEGATIVE_INFINITY
  let best = { bytesPerSecond: 0, endMs: Number.NEGATIVE_INFINITY }
  for (const sample of samples) {
    const bytesPerSecond = sample.endMs >= sinceMs ? zoneRate(sample, samples) : 0
    if (bytesPerSecond > best.bytesPerSecond) best = { bytesPerSecond, endMs: sample.endMs }
  }
  return best
}

/**
 * The rate to expect from a registry. A low rate is confirmed only by a node other than the suspect.
 * @param samples newest first
 */
export function expectedRate(
  samples: readonly RateSample[],
  self: PeerId,
  suspect: Suspect,
): { readonly bytesPerSecond: number; readonly isConfirmed: boolean } {
  const measured = samples.filter(({ isMeasured }) => isMeasured)
  const best = bestRecentRate(samples)
  // Other nodes may be faster, but this one has seen for itself.
  const own = measured.find(({ node, against }) => node === self && against !== undefined)
  if (own !== undefined && own.endMs >= Math.max(suspect.ownTrialsSinceMs, best.endMs - sourcePolicy.trialMs))
    return { bytesPerSecond: trialRate(own), isConfirmed: true }
  // A suspect that uploads faster than it has downloaded was not limited by its own link.
  const confirms = ({ node, bytesPerSecond }: RateSample) =>
    node !== suspect.peerId || sourcePolicy.uploadMargin * bytesPerSecond <= suspect.uploadRate
  return {
    bytesPerSecond: best.bytesPerSecond,
    isConfirmed: suspect.isReplacement || measured.some(confirms),
  }
}

/** Concurrent downloads of a zone may share one link, so their rates add up. A trial is compared with them instead. */
function zoneRate(sample: RateSample, samples: readonly RateSample[]): number {
  if (sample.against !== undefined) return trialRate(sample)
  let rate = 0
  for (const { endMs, durationMs, bytesPerSecond, against } of samples) {
    const overlapMs =
      Math.min(endMs, sample.endMs) - Math.max(endMs - durationMs, sample.endMs - sample.durationMs)
    if (against === undefined) rate += (bytesPerSecond * Math.max(0, overlapMs)) / sample.durationMs
  }
  return rate
}
