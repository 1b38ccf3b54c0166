/**
 * A capacity test shows whether a leader's own link or disk limits its download, without using the uplink. The leader
 * receives data from a follower, and writes as much through containerd. If both are faster than its running download, the
 * bottleneck is further upstream, where a trial would share it. The test cannot detect a slow route that only the leader uses, such as
 * its own proxy.
 */
import { sourcePolicy } from './policy.ts'

export interface CapacityResult {
  readonly hasPassed: boolean
  /** The download rate that was tested. */
  readonly bytesPerSecond: number
  readonly atMs: number
}

export const maxTestBytes = 8 * 2 ** 20

/** The data that a leader with this download rate must receive and write, and the time that it has for that. */
export function capacityTerms(bytesPerSecond: number): {
  readonly sizeBytes: number
  readonly timeoutMs: number
} {
  const { margin, measuredMs, burstBytes } = sourcePolicy
  const wantedBytes = Math.max(burstBytes, ((1 + 1 / margin) * bytesPerSecond * measuredMs) / 1000)
  const sizeBytes = Math.ceil(Math.min(wantedBytes, maxTestBytes))
  return { sizeBytes, timeoutMs: Math.ceil(measuredMs * Math.min(1, sizeBytes / wantedBytes)) }
}

/** Whether a result applies to a download of this rate. One that has become much slower may have a new bottleneck. */
export function applies(result: CapacityResult, bytesPerSecond: number, nowMs: number): boolean {
  const { trialMargin, forgetMs, freshMs } = sourcePolicy
  const ratio = Math.max(bytesPerSecond / result.bytesPerSecond, result.bytesPerSecond / bytesPerSecond)
  return ratio < trialMargin && nowMs - result.atMs < (result.hasPassed ? forgetMs : freshMs)
}
