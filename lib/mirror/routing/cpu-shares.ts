import type { CpuTimes } from '../../base/core/content-store.ts'
import { progressIntervalMs } from '../../base/core/lookup.ts'
import { sourcePolicy } from './ranking/policy.ts'

/** The scheduler's totals for both processes of a pull. */
export type PullCpuTimes = Readonly<Record<'containerd' | 'mirror', CpuTimes>>

/** A starved process works in bursts, so the shares are averaged over several reports. */
const maxSamples = sourcePolicy.farCostMs / progressIntervalMs

/** The part of its runnable time for which a process has had a CPU. NaN if it was idle. */
function shareOf(before: CpuTimes, after: CpuTimes): number {
  const ranMs = after.ranMs - before.ranMs
  return ranMs / (ranMs + after.queuedMs - before.queuedMs)
}

/**
 * Compares how readily the scheduler runs containerd and this process. A trial cannot show that: it pauses the mirror's transfers,
 * so it also wins on a machine on which containerd is no better off, and then unpacks no faster.
 */
export class CpuShares {
  readonly #read: () => PullCpuTimes | undefined
  /** Oldest first. */
  #samples: readonly (PullCpuTimes & { readonly atMs: number })[] = []
  #sampledMs = Number.NEGATIVE_INFINITY

  /** @param read returns undefined if containerd's process is not visible, as from a pod */
  constructor(read: () => PullCpuTimes | undefined = () => undefined) {
    this.#read = read
  }

  /** Call it throughout a pull. */
  sample(nowMs: number): void {
    if (nowMs - this.#sampledMs < progressIntervalMs) return
    this.#sampledMs = nowMs
    const times = this.#read()
    const recent = this.#samples.filter(({ atMs }) => nowMs - atMs < sourcePolicy.lateMs)
    if (times === undefined) this.#samples = recent
    // The totals fall if a thread exits, or if containerd restarts.
    else
      this.#samples = [...recent.filter((one) => precedes(one, times)), { ...times, atMs: nowMs }].slice(
        -maxSamples,
      )
  }

  /** Whether containerd mostly waits for a CPU, and is not clearly favoured over the mirror. False if that is unknown. */
  get isOverloadEven(): boolean {
    const [first, last] = [this.#samples[0], this.#samples.at(-1)]
    if (first === undefined || last === undefined) return false
    const share = shareOf(first.containerd, last.containerd)
    return 2 * share < 1 && share < sourcePolicy.trialMargin * shareOf(first.mirror, last.mirror)
  }
}

function precedes(a: PullCpuTimes, b: PullCpuTimes): boolean {
  return (['containerd', 'mirror'] as const).every(
    (name) => a[name].ranMs <= b[name].ranMs && a[name].queuedMs <= b[name].queuedMs,
  )
}
