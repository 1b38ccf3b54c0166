import type { GrowingBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { LookupAnswer } from '../../../base/core/lookup.ts'
import { SpoolReader } from '../local/spool-file.ts'
import type { RecentBytes, RecentBytesView } from '../transfer/recent-bytes.ts'
import type { Needs } from './services.ts'

type Look = Awaited<ReturnType<GrowingBlob['look']>>

/** A download that has not appeared yet, or that its store cannot watch, is polled at growing intervals. */
const firstPollMs = 10
const maxPollMs = 100
/** A wait on shared memory cannot be cancelled, so this limits how long it outlives its request. */
const memoryWaitMs = 5000
/** When no byte has passed for this long, another request of the client may be filling the file. */
const passingMs = 1000
/** The timeout for a claimed download to appear in the store. */
const appearMs = 2000

const nothing: Look = { state: 'open', reachedBytes: 0, sizeBytes: undefined }

/** The lookup that has admitted a peer's request, and a way to repeat it when the download moves to or from a spool. */
interface Admission {
  readonly found: LookupAnswer
  lookup(): Promise<LookupAnswer>
}

/**
 * Reads a blob that this node is still downloading. Recent data comes from shared memory, and the rest from
 * a spool or containerd's ingest file.
 */
export class PartialBlob {
  readonly #services: Needs<'now' | 'limits' | 'store' | 'passing'>
  readonly #digest: Digest
  #blob: GrowingBlob | undefined
  #seen = nothing
  readonly #memory: RecentBytes
  readonly #passing: () => RecentBytesView | undefined
  /** How many bytes were read from which source. */
  readonly readBytes = { memory: 0, file: 0 }
  #passed = 0
  #grewMs: number
  #absentSinceMs: number
  #pollMs = firstPollMs
  #lookAtMs = Number.NEGATIVE_INFINITY
  #unwatch: (() => void) | undefined
  #awaitsMemory = false
  #wake = (): void => {}
  readonly #admission: Admission | undefined
  #spool: SpoolReader | undefined
  #isSpoolOnly = false
  #isRelayed = false
  #lookupAtMs = 0

  constructor(
    digest: Digest,
    services: Needs<'now' | 'limits' | 'store' | 'passing'>,
    admission?: Admission,
  ) {
    this.#admission = admission
    this.#services = services
    this.#digest = digest
    this.#memory = services.passing
    const find = services.passing.finder(digest)
    this.#passing = () => (this.#isSpoolOnly ? undefined : find())
    if (admission !== undefined) this.#admit(admission.found)
    if (this.#spool === undefined) this.#lookupAtMs = services.now() + passingMs
    this.#absentSinceMs = this.#grewMs = services.now()
  }

  get sizeBytes(): number | undefined {
    return this.#seen.sizeBytes ?? this.#passing()?.sizeBytes ?? this.#spool?.state.spool.sizeBytes
  }

  /** Whether containerd has verified and committed the blob. */
  get done(): boolean {
    return this.#seen.state === 'done'
  }

  /** Whether the download was abandoned and no data remains in memory. */
  get gone(): boolean {
    return this.#seen.state === 'gone' && this.#passing() === undefined
  }

  /** The end of the data that is readable from `offset`. It is at most `offset` if there is none. */
  reachedFrom(offset: number): number {
    if (this.#spool?.covers(offset)) return this.#spool.state.end
    const passing = this.#passing()
    const isKept = passing !== undefined && passing.floor <= offset && offset < passing.end
    return isKept ? passing.end : this.#seen.reachedBytes
  }

  /**
   * Waits until `isEnough` holds. Returns false if the download ends, never starts or stalls, or if `signal` aborts.
   * @param at the offset of the awaited data
   * @throws StarlingError STORE_UNAVAILABLE
   */
  async until(signal: AbortSignal, at: () => number, isEnough: () => boolean): Promise<boolean> {
    const { now, limits } = this.#services
    while (!signal.aborted) {
      const memoryChanged = this.#memory.nextChange(this.#digest)
      const spoolChanged = this.#spool?.state.nextChange()
      if (isEnough()) return true
      if (this.#spool?.covers(at())) {
        await spoolChanged?.(passingMs)
        this.#grewMs = this.#absentSinceMs = now()
        continue
      }
      const isPassing = this.#isPassing(at())
      // A leader's download stays where it is, but a follower's moves when containerd queues or takes over the layer.
      const mayHaveMoved = this.#admission !== undefined && this.#isRelayed && this.#passing()?.open !== true
      if (mayHaveMoved && now() >= this.#lookupAtMs) {
        if (!this.#admit(await this.#admission.lookup())) return false
        this.#lookupAtMs = now() + passingMs
        continue
      }
      if (this.#isSpoolOnly) return false
      if (!isPassing && now() >= this.#lookAtMs) {
        await this.#look()
        continue
      }
      const stalledAtMs = this.#grewMs + limits.flightCeilingMs
      if (now() >= stalledAtMs || (!isPassing && this.#isOver())) return false
      this.#watchFile(!isPassing)
      const wakeAtMs = Math.min(stalledAtMs, isPassing ? this.#grewMs + passingMs : this.#lookAtMs)
      await this.#sleep(
        signal,
        memoryChanged,
        Math.min(wakeAtMs, mayHaveMoved ? this.#lookupAtMs : wakeAtMs) - now(),
      )
    }
    return false
  }

  /**
   * Returns the number of bytes read, or 0 if they are no longer available.
   * @throws StarlingError STORE_UNAVAILABLE, after which `target` must not be reused
   */
  async read(target: Uint8Array, offset: number): Promise<number> {
    if (this.#spool?.covers(offset)) {
      const count = await this.#spool.read(target, offset)
      this.readBytes.file += count
      return count
    }
    if (this.#isSpoolOnly) return 0
    const passed = this.#passing()?.read(target, offset) ?? 0
    this.readBytes.memory += passed
    if (passed > 0) return passed
    if (this.#blob === undefined) await this.#look()
    const count = (await this.#blob?.read(target, offset)) ?? 0
    this.readBytes.file += count
    return count
  }

  async close(): Promise<void> {
    this.#spool?.close()
    await this.#blob?.close()
  }

  #admit(answer: LookupAnswer): boolean {
    if (!answer.found) return !this.#isSpoolOnly
    this.#spool?.close()
    const spool = 'spool' in answer ? answer.spool : undefined
    this.#spool = spool && new SpoolReader(spool, this.#services.store)
    this.#isSpoolOnly = answer.source === 'spool'
    this.#isRelayed = answer.source === 'download' ? answer.isRelayed : this.#isSpoolOnly
    return true
  }

  /** Waits for new data in memory, a change of the file, the end of the request or the timeout. */
  async #sleep(
    signal: AbortSignal,
    memoryChanged: (timeoutMs: number) => Promise<unknown>,
    timeoutMs: number,
  ): Promise<void> {
    const { promise, resolve } = Promise.withResolvers<void>()
    const wake = (): void => resolve()
    this.#wake = wake
    if (!this.#awaitsMemory) {
      this.#awaitsMemory = true
      void memoryChanged(memoryWaitMs).then(() => {
        this.#awaitsMemory = false
        this.#wake()
      })
    }
    const timer = setTimeout(wake, Math.max(1, timeoutMs))
    signal.addEventListener('abort', wake)
    await promise
    signal.removeEventListener('abort', wake)
    clearTimeout(timer)
  }

  #watchFile(isWanted: boolean): void {
    const changed = (): void => {
      this.#lookAtMs = Number.NEGATIVE_INFINITY
      this.#wake()
    }
    if (isWanted) this.#unwatch ??= this.#blob?.watch?.(changed)
    else if (this.#unwatch !== undefined) {
      this.#unwatch()
      this.#unwatch = undefined
      changed()
    }
  }

  /** Whether data at this offset will arrive in memory first, so that the file is of no interest. */
  #isPassing(offset: number): boolean {
    const passing = this.#passing()
    if (passing === undefined || !passing.open || offset < passing.floor) return false
    const nowMs = this.#services.now()
    if (passing.end > this.#passed) {
      this.#passed = passing.end
      this.#grewMs = nowMs
    }
    return nowMs - this.#grewMs < passingMs
  }

  #isOver(): boolean {
    if (this.#blob !== undefined) return this.#seen.state !== 'open'
    return this.#services.now() - this.#absentSinceMs >= appearMs
  }

  async #look(): Promise<void> {
    const { now, store } = this.#services
    // The watch moves this forward again if the file changes during the look.
    this.#lookAtMs = Number.POSITIVE_INFINITY
    this.#blob ??= await store.openGrowing(this.#digest).catch(() => undefined)
    const seen = (await this.#blob?.look()) ?? nothing
    if (this.#blob !== undefined) this.#absentSinceMs = Number.POSITIVE_INFINITY
    else if (this.#absentSinceMs === Number.POSITIVE_INFINITY) this.#absentSinceMs = now()
    if (seen.reachedBytes > this.#seen.reachedBytes || seen.state !== this.#seen.state) this.#grewMs = now()
    // A file that grows between polls is polled more often, so that the interval follows the download's rate.
    const factor = seen.reachedBytes > this.#seen.reachedBytes ? 1 / 4 : 2
    this.#seen = seen
    if (this.#unwatch !== undefined) return
    this.#lookAtMs = now() + this.#pollMs
    this.#pollMs = Math.max(firstPollMs, Math.min(this.#pollMs * factor, maxPollMs))
  }
}
