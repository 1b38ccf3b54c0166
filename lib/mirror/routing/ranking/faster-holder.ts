import type { PeerId } from '../../../base/core/peer-id.ts'
import { sourcePolicy } from './policy.ts'
import { bestRate, type Knowledge, type Situation } from './situation.ts'

const infinite = Number.POSITIVE_INFINITY

/**
 * Finds a holder that is expected to finish clearly sooner than the current source.
 * @param near the break-even rate of a peer in this zone or in the source's
 * @param far the same for any other zone
 * @param slowRoot a holder to omit
 */
export function fasterHolder(
  situation: Situation,
  near: number,
  far: number,
  known: Knowledge,
  slowRoot: PeerId | undefined,
): { readonly to: PeerId; readonly isMeasured: boolean } | undefined {
  if (near === infinite) return undefined
  const { progress, parent, holders } = situation
  const zones = [undefined, known.zoneOf(progress.peerId)]
  // The parent gets no data from the top of its chain, so this node would get none either.
  const stalled = parent?.bottleneck === 'source' && parent.bytesPerSecond === 0 ? parent.root : undefined
  for (const to of holders()) {
    const required = sourcePolicy.margin * (zones.includes(known.zoneOf(to)) ? near : far)
    if (to === progress.peerId || to === stalled || to === slowRoot || required === infinite) continue
    if (expectedRate(to, situation, known) >= required)
      return { to, isMeasured: (known.peers.find(to)?.rate ?? 0) >= required }
  }
  return undefined
}

/**
 * Finds a holder in this zone that has been clearly faster during this pull than all that arrives now. That needs no status of
 * the parent, which can have one good excuse after the other if its link is failing.
 * @param near the break-even rate, calculated only from the data that has arrived
 */
export function provenHolder(
  { progress, holders }: Situation,
  near: number,
  known: Knowledge,
): PeerId | undefined {
  if (near === infinite) return undefined
  const isFaster = (to: PeerId) => (known.peers.find(to)?.meter.measured ?? 0) >= sourcePolicy.margin * near
  return holders().find((to) => to !== progress.peerId && known.zoneOf(to) === undefined && isFaster(to))
}

/**
 * Finds a holder in this zone whose rate is unknown. The search ends after `lateMs`, because several slow holders suggest that
 * this node's own link is slow. A shared pull does not search, because it would slow the nodes that read from that holder.
 */
export function untriedHolder({ parent, pull, holders }: Situation, known: Knowledge): PeerId | undefined {
  if (parent !== undefined || pull.isShared || pull.total.waitedMs >= sourcePolicy.lateMs) return undefined
  return holders().find((to) => known.zoneOf(to) === undefined && known.peers.find(to)?.rate === undefined)
}

/**
 * Whether a parent passes data on much more slowly than the nodes above it can, so that another place in the tree is
 * better. If another peer has been about as slow, this node's own link is the likelier cause.
 */
export function isSlowRelay(
  { progress: { peerId }, parent, pull, timeoutMs }: Situation,
  near: number,
  known: Knowledge,
): boolean {
  const required = sourcePolicy.margin * near
  // Another place in a tree whose root is in another zone may need another copy from there.
  if (parent?.root === undefined || known.zoneOf(parent.root) !== undefined) return false
  // The other layers would hide a slow relay until they are complete.
  const ownRate = pull.total.rate(timeoutMs) ?? 0
  if (near < infinite && sourcePolicy.margin * (parent.laggingRate ?? infinite) < ownRate) return true
  if (parent.upstreamRate < required) return false
  return Math.max(known.peakRate, bestRate(known, undefined, peerId) ?? infinite) >= required
}

/**
 * The parent's root, if the parent gets about the rate that this node has measured there. Both then probably share the slow link, so
 * leaving the parent would only make data cross it twice.
 */
export function equallySlowRoot({ parent }: Situation, { peers }: Knowledge): PeerId | undefined {
  if (parent?.bottleneck !== 'source' || parent.root === undefined) return undefined
  const { uploadMargin } = sourcePolicy
  // The root's current peers need not have shared it during the measurement.
  const { ownRate = 0, rate = 0 } = peers.find(parent.root) ?? {}
  const isEqual =
    ownRate / uploadMargin < parent.bytesPerSecond && parent.bytesPerSecond < rate * uploadMargin
  return isEqual ? parent.root : undefined
}

/** An unmeasured holder is assumed to be as fast as the best measured peer of its zone. */
function expectedRate(holder: PeerId, { progress, parent, timeoutMs }: Situation, known: Knowledge): number {
  const [zone, sourceZone] = [known.zoneOf(holder), known.zoneOf(progress.peerId)]
  const record = known.peers.find(holder)
  const rate = record?.rate ?? bestRate(known, zone, progress.peerId)
  // Without any comparison, one other holder is tried.
  if (rate === undefined && parent === undefined)
    return (zone === sourceZone ? infinite : bestRate(known, sourceZone, progress.peerId)) ?? 0
  // A rate from small layers or from an earlier pull may be too low. A move within the zone is cheap, so only a long
  // measurement in this pull rules a holder out. For the root of the parent's tree, a short one suffices: see `parentToRestore`.
  const trustedMs = holder === parent?.root ? sourcePolicy.measuredMs : timeoutMs
  if (record?.meter.rate(trustedMs) !== undefined) return rate ?? 0
  if (zone !== undefined) return rate ?? 0
  // Only the children of the root try a holder blindly, because all followers would pick the same one. A complete copy
  // is better than a download in progress, unless that download replaces the copy.
  const isUnmeasured = parent?.bottleneck === 'registry' ? !parent.isReplacement : rate === undefined
  return parent?.root === undefined && isUnmeasured ? infinite : Math.max(rate ?? 0, known.peakRate)
}
