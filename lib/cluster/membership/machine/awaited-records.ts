import type { PeerId } from '../../../base/core/peer-id.ts'
import type { MachineContext } from './context.ts'
import type { MemberUpdate } from './messages.ts'
import { isLive, overrides } from './states.ts'

/** Holds updates until the member records that they reference have been fetched. */
export class AwaitedRecords {
  readonly #context: MachineContext
  /** Pending updates, ordered by the time of their fetch request. */
  readonly #byShortId = new Map<string, { update: MemberUpdate; askedMs: number }>()

  constructor(context: MachineContext) {
    this.#context = context
  }

  get size(): number {
    return this.#byShortId.size
  }

  /** Stores an update and requests its record, unless a recent request is still pending. */
  add(update: MemberUpdate, reporter: PeerId): void {
    const { nowMs, settings } = this.#context
    const known = this.#byShortId.get(update.shortId)
    const isNewer = known === undefined || overrides(update, known.update)
    if (known !== undefined) {
      const isSame = known.update.hash === update.hash
      if (isSame && isNewer) known.update = update
      const isPending = nowMs - known.askedMs < settings.awaitedRecordTimeoutMs
      if (isPending && (isSame || !isNewer)) return
    } else if (this.#byShortId.size >= settings.maxAwaitedRecords && !this.#expire()) {
      this.#context.observe('wants-full')
      return
    }
    this.#byShortId.delete(update.shortId)
    this.#byShortId.set(update.shortId, { update, askedMs: nowMs })
    this.#context.emit({ type: 'fetch', reporter, shortId: update.shortId, hash: update.hash })
  }

  /** The update that waited for this record, if any. */
  take(shortId: string, hash: string): MemberUpdate | undefined {
    const known = this.#byShortId.get(shortId)
    if (known?.update.hash !== hash) return undefined
    this.#byShortId.delete(shortId)
    return known.update
  }

  /** Discards a pending update that is superseded by a `dead` or `left` update. */
  discardOlder(update: MemberUpdate): void {
    const known = this.#byShortId.get(update.shortId)
    if (known !== undefined && !isLive(update.state) && overrides(update, known.update))
      this.#byShortId.delete(update.shortId)
  }

  #expire(): boolean {
    const { nowMs, settings } = this.#context
    for (const [shortId, want] of this.#byShortId) {
      if (nowMs - want.askedMs < settings.awaitedRecordTimeoutMs) break
      this.#byShortId.delete(shortId)
    }
    return this.#byShortId.size < settings.maxAwaitedRecords
  }
}
