import { progressIntervalMs } from '../../../base/core/lookup.ts'
import type { SpentTime } from '../../../base/core/spent-time.ts'
import { sourcePolicy } from './policy.ts'
import { serialBlobs } from './pull-start.ts'

/** Half of a connection's buffer. A worker reads smaller chunks only if it keeps up with a slow link. */
const backlogChunkBytes = 128 * 2 ** 10

/** How busy this machine is during a pull. */
export class OwnLoad {
  /** The time that containerd needs from one response until its next request. */
  turnaroundMs = 0
  #requests = 0
  #servedMs: number | undefined
  #reports = 0
  #lateMs = 0
  /** The requests' recent time and data. Older reports fade out. */
  #recent = { atMs: 0, totalMs: 0, starvedMs: 0, bytes: 0, chunks: 0 }

  /** Whether the requests spend most of their time waiting for a CPU, and their data arrives in full buffers. */
  get isBottleneck(): boolean {
    const { totalMs, starvedMs, bytes, chunks } = this.#recent
    return 2 * starvedMs > totalMs && bytes > chunks * backlogChunkBytes
  }

  /** Whether the requests would be faster by the policy's margin if they had a CPU. Containerd has no more than that to gain. */
  get isFarBehind(): boolean {
    const { totalMs, starvedMs } = this.#recent
    return sourcePolicy.margin * (totalMs - starvedMs) < totalMs
  }

  spent({ totalMs, starvedMs, chunks }: SpentTime, bytes: number, nowMs: number): void {
    const old = this.#recent
    const weight = Math.exp(Math.min(0, old.atMs - nowMs) / (2 * sourcePolicy.measuredMs))
    this.#recent = {
      atMs: nowMs,
      totalMs: weight * old.totalMs + totalMs,
      starvedMs: weight * old.starvedMs + starvedMs,
      bytes: weight * old.bytes + bytes,
      chunks: weight * old.chunks + chunks,
    }
  }

  /** Whether the workers' timers fire late, so that this node itself slows its transfers. */
  get isStarved(): boolean {
    return this.#lateMs > (this.#reports * sourcePolicy.noiseMs) / 4
  }

  served(nowMs: number): void {
    this.#servedMs = nowMs
  }

  requested(nowMs: number): void {
    const tookMs = Math.min(nowMs - (this.#servedMs ?? nowMs), sourcePolicy.measuredMs)
    this.#servedMs = undefined
    if (this.#requests++ <= serialBlobs) this.turnaroundMs = Math.max(this.turnaroundMs, tookMs)
  }

  /** @param waitedMs a progress report's time of waiting, which exceeds the interval only if the report is late */
  reported(waitedMs: number): void {
    this.#reports++
    this.#lateMs += Math.max(0, waitedMs - progressIntervalMs)
  }
}
