import { LRUCache } from 'lru-cache'
import type { PeerId } from '../../../base/core/peer-id.ts'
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
  /** For a trial with a small blob: the source's highest `averageRate` during it. */
  readonly besideRate?: number | undefined
}

/** The rate that a trial shows for the registry. A leader's download beside it may have taken most of a shared link. */
export function trialRate({ bytesPerSecond, besideRate = 0 }: RateSample): number {
  return Math.max(bytesPerSecond, besideRate)
}

/** The rates that the nodes of this zone have last seen for each registry. */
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
    const competing = samples.filter(
      (one) => one.node === sample.node && !outlasts(one, sample) && !outlasts(sample, one),
    )
    if (!competing.every((known) => replaces(sample, known))) return false
    const all = [sample, ...samples.filter((one) => !competing.includes(one))]
    this.#samples.set(registry, all.sort((a, b) => b.endMs - a.endMs).slice(0, maxSamples))
    return true
  }
}

/**
 * Whether a node keeps both samples. A trial without a clear result must not erase a measured rate, or the zone would risk a
 * large layer to learn it again. A download beside a trial must not erase its proof before the transfers have acted on it.
 */
function outlasts(older: RateSample, newer: RateSample): boolean {
  const { isMeasured, against, isFaster, endMs } = newer
  if (against === undefined) return older.isFaster === true && older.endMs <= endMs && ranBeside(older, newer)
  return older.isMeasured && older.endMs < endMs && !isMeasured && !isFaster
}

function ranBeside(trial: RateSample, { against, endMs, durationMs }: RateSample): boolean {
  return trial.against !== undefined && against === undefined && endMs - durationMs < trial.endMs
}

/**
 * A low lower bound does not contradict a higher rate. A trial is always kept, because other nodes wait for it.
 */
function replaces(sample: RateSample, known: RateSample): boolean {
  if (repeats(known, sample)) return false
  const isInformative =
    sample.isMeasured || sample.against !== undefined || sample.bytesPerSecond >= known.bytesPerSecond
  return isInformative && sample.endMs >= known.endMs
}

/**
 * Whether a download ran beside a trial and only repeats its result, like a layer that fell back to free a slot for it.
 * Without the trial's sample, the pull would pay for another trial.
 */
function repeats(trial: RateSample, download: RateSample): boolean {
  const isSimilar = download.bytesPerSecond < sourcePolicy.margin * trialRate(trial)
  return ranBeside(trial, download) && trial.isMeasured && isSimilar
}

/** The slow source that the registry is compared with. */
export interface Suspect {
  readonly peerId: PeerId
  /** It is this node's own mirror, which lacks CPU time. */
  readonly isSelf?: boolean
  /** The rate at which it delivers. */
  readonly bytesPerSecond: number
  /** `link`: it has data, so its own link limits it. `waiting`: it waits for the registry or for its own source. */
  readonly kind: 'link' | 'waiting'
  /** Its rate for all its peers together. */
  readonly uploadRate: number
  /** If it leads in this zone: the rate at which data from the registry arrives through it. Otherwise 0. */
  readonly averageRate: number
  /** It passes on the data of a root in this zone, whose own children compare that root with the registry. */
  readonly isRelay?: boolean
  /** It waits for another node, not for the registry. */
  readonly isFollower?: boolean
  /** It is in this zone, and has the complete blob. */
  readonly isNearHolder?: boolean
  readonly isFar?: boolean
  /** It leads in place of a node that was slow too. */
  readonly isReplacement: boolean
}

/** Whether a node's downloads avoid the suspect's bottleneck. Those of this node's containerd do not pass through its mirror. */
export function isIndependent(node: PeerId, suspect: Suspect): boolean {
  return suspect.isSelf === true || node !== suspect.peerId
}

/**
 * One slow node proves nothing about a registry, so the best rate since the last two nodes measured it counts.
 * @param samples newest first
 */
function bestRecentRate(samples: readonly RateSample[]): Pick<RateSample, 'bytesPerSecond' | 'endMs'> {
  const sinceMs = samples.filter(({ isMeasured }) => isMeasured)[1]?.endMs ?? Number.NEGATIVE_INFINITY
  let best = { bytesPerSecond: 0, endMs: Number.NEGATIVE_INFINITY }
  for (const sample of samples) {
    const bytesPerSecond = sample.endMs >= sinceMs ? trialRate(sample) : 0
    if (bytesPerSecond > best.bytesPerSecond) best = { bytesPerSecond, endMs: sample.endMs }
  }
  return best
}

/**
 * The highest recent rate of the registry, or infinity if none was measured. Use it where no trial can measure the registry afterwards,
 * as for a new node's pull.
 */
export function recentRate(samples: readonly RateSample[], nowMs: number): number {
  const recent = samples.filter(({ endMs }) => nowMs - endMs < sourcePolicy.forgetMs)
  const isKnown = recent.some(({ isMeasured }) => isMeasured)
  return (isKnown && Math.max(...recent.map(trialRate))) || Number.POSITIVE_INFINITY
}

/**
 * The rate to expect from a registry. A low rate is confirmed only by a node other than the suspect, and only
 * until a leader clearly exceeds it.
 * @param samples newest first
 */
export function expectedRate(
  samples: readonly RateSample[],
  self: PeerId,
  suspect: Suspect,
  pullBeganMs: number,
): { readonly bytesPerSecond: number; readonly isConfirmed: boolean } {
  const measured = samples.filter(({ isMeasured }) => isMeasured)
  const best = bestRecentRate(samples)
  // Other nodes may be faster, but this one has seen for itself.
  const own = measured.find(({ node, against }) => node === self && against !== undefined)
  const isOwn = own !== undefined && own.endMs >= Math.max(pullBeganMs, best.endMs - sourcePolicy.trialMs)
  // The suspect's running download is no earlier rate, and a trial alone may have had any share of its link.
  const earlier = measured.filter(({ against, endMs }) => against !== undefined || endMs < pullBeganMs)
  const isExceeded =
    earlier.some(({ against }) => against === undefined) &&
    suspect.averageRate > sourcePolicy.uploadMargin * bestRecentRate(earlier).bytesPerSecond
  return {
    bytesPerSecond: isOwn ? trialRate(own) : best.bytesPerSecond,
    isConfirmed:
      suspect.isReplacement || (!isExceeded && measured.some(({ node }) => isIndependent(node, suspect))),
  }
}
