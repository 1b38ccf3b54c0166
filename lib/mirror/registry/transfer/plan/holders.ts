import { leaveReasons } from '../../../../base/core/leave-reason.ts'
import type {
  Candidate,
  CandidatePeer,
  HolderUnavailability,
  TransferDecision,
  UploadLoad,
} from '../../../../base/core/lookup.ts'
import type { PeerId } from '../../../../base/core/peer-id.ts'
import type { Deadline } from './deadline.ts'
import { HolderFailure } from './holder-failure.ts'

/** One transfer's use of one holder. */
export interface Holder {
  readonly peer: CandidatePeer
  /** `disagrees`: its size or data conflicts with another holder's, which may itself be wrong. `lied`: sent corrupt data. */
  state: 'ready' | 'busy' | 'failed' | 'disagrees' | 'lied'
  /** The number of requests in progress. */
  running: number
  readonly roundTripMs: number
  readonly unfinishedOn?: Candidate['unfinishedOn']
  /** The holder is used only if no other is ready. One that has stalled returns later, like a failed one. */
  slow: 'stalled' | 'reserve' | undefined
  /** When a busy holder may be retried, in monotonic milliseconds. */
  retryAtMs: number
  /** Why its last request failed, if waiting for it could help, and since when it has failed without progress. */
  unavailability: HolderUnavailability | undefined
  failingSinceMs: number
  /** The body offset at the last failure. */
  failedAt: number
  /** A valid response was interrupted, so one retry is worthwhile. */
  wasInterrupted: boolean
  wasRetried: boolean
}

/** No remaining holder can supply the rest of the body. */
export class NoPeersLeftError extends Error {}

export interface HoldersOptions {
  readonly candidates: readonly Candidate[]
  /** Serves all requests until its data ends or it fails. It is never retried, and never the last source. */
  readonly unfinished?: Candidate | undefined
  /** A steward has assigned the first candidate. */
  readonly isRelay?: boolean
  /** The transfer fills a spool, so other nodes are pulling too. */
  readonly isSpooled?: boolean
  /** Looks up the current holders. Called while all known holders are busy. */
  readonly refreshHolders?: (() => Promise<readonly Candidate[]>) | undefined
  /** Finds replacements for lost holders. If absent, interrupted holders are retried once. */
  readonly replace?: (lost: readonly PeerId[]) => Promise<readonly Candidate[]>
  /** Whether the transfer must keep waiting for a holder, instead of giving up. */
  readonly isLastSource?:
    | ((peerId: PeerId, unavailability: HolderUnavailability) => Promise<boolean>)
    | undefined
  /** Limits the wait for a busy holder, unless it is the last source. */
  readonly deadline: Pick<Deadline, 'awaitsBusy' | 'restart'>
  /** The maximum wait for the last source. */
  readonly ceilingMs: number
  /** Rejects if the signal aborts. */
  readonly sleep: (delayMs: number, signal: AbortSignal) => Promise<void>
  /** Monotonic milliseconds. */
  readonly now: () => number
}

/** This much progress earns a failed holder another attempt. Each retry of a stalled holder costs a second. */
const returnBytes = 8 * 2 ** 20
const recheckMs = 250
const retryMs = 20

/**
 * The sources that one transfer has left to try, in the control plane's order. Each retry uses up a source or a budget, so
 * the transfer ends. The standing of a peer belongs to `PeerRecords`, so a decision overrides anything that is noted here.
 */
export class Holders {
  readonly #options: HoldersOptions
  readonly #all: Holder[]
  /** The holders to which decisions have assigned the next requests. */
  readonly #assigned = new Set<Holder>()
  readonly #unfinished: Holder | undefined
  #restarts = 0

  constructor(options: HoldersOptions) {
    this.#options = options
    this.#all = options.candidates.map((one) => newHolder(one, options.now()))
    this.#unfinished = options.unfinished && newHolder(options.unfinished, options.now())
    if (options.isSpooled) this.#keepFirst()
  }

  get several(): boolean {
    return this.#all.filter(({ slow }) => slow === undefined).length > 1
  }

  /** Whether a holder is left that has neither failed nor delayed this transfer. */
  get hasUntried(): boolean {
    return this.#all.some(({ state, unavailability }) => state === 'ready' && unavailability === undefined)
  }

  get readsUnfinished(): boolean {
    return this.#unfinished !== undefined && isPreferred(this.#unfinished)
  }

  /** Whether an idle holder that is not slow is available. None replaces unfinished data, which it would send a second time. */
  hasFree(): boolean {
    if (this.readsUnfinished) return false
    this.#wake()
    return this.#all.some((holder) => holder.running === 0 && isPreferred(holder))
  }

  /** Whether another holder is this transfer's first choice. That includes a read of unfinished data, which may come from this node's child. */
  isStripe(holder: Holder): boolean {
    return (this.#all.find(isPreferred) ?? holder) !== holder
  }

  /** A holder has declared its load. In a rollout, a stripe from another holder would slow that holder's own chain. */
  loaded(load: UploadLoad | undefined): void {
    if (this.#options.isRelay && (load?.peers ?? 1) > 1) this.#keepFirst()
  }

  #keepFirst(): void {
    const [, ...others] = this.#all.filter(
      ({ state, slow }) => slow === undefined && (state === 'ready' || state === 'busy'),
    )
    for (const holder of others) holder.slow = 'reserve'
  }

  /** See `TransferProgress.retryable`. Only a steward returns a follower to a parent that has failed. */
  retryable(offset: number): PeerId[] {
    const canReturn = ({ state, slow }: Holder) =>
      state === 'failed' ? this.#options.replace === undefined : state === 'ready' && slow === 'stalled'
    return this.#all
      .filter((one) => canReturn(one) && offset - one.failedAt >= returnBytes)
      .map(({ peer }) => peer.peerId)
  }

  /** Applies a decision about a request to `current`. Returns the failure that ends this request, unless it continues. */
  carryOut(decision: TransferDecision, current: Holder): HolderFailure | undefined {
    if ('isFlowing' in decision) {
      for (const holder of this.#all) {
        if (!('recovered' in decision && decision.recovered.includes(holder.peer.peerId))) continue
        if (holder.state === 'failed') holder.state = 'ready'
        if (holder.slow === 'stalled') holder.slow = undefined
      }
      return undefined
    }
    const reason = leaveReasons[decision.reason]
    if (decision.action !== 'switch') {
      if (current.state === 'ready') current.state = 'failed'
      return new HolderFailure('failed', 'slow', reason)
    }
    this.#add([decision.to])
    const to = this.#all.find(({ peer }) => peer.peerId === decision.to.peer.peerId) as Holder
    current.slow = 'reserve'
    to.state = 'ready'
    to.slow = undefined
    this.#assigned.add(to)
    return new HolderFailure('slow', 'slow', reason)
  }

  /**
   * Selects the holder for the next request, waiting while all are busy.
   * @param begun the client has a part of the body, so interrupted holders are retried once
   * @throws NoPeersLeftError, or the signal's reason
   */
  async next(begun: boolean, signal: AbortSignal): Promise<Holder> {
    const { now, refreshHolders, sleep } = this.#options
    let lookedMs = Number.NEGATIVE_INFINITY
    for (;;) {
      // A transfer that this node has ended must not report its parent as lost.
      signal.throwIfAborted()
      if (this.#unfinished && this.readsUnfinished) return this.#unfinished
      this.#wake()
      const ready = this.#all.filter(({ state }) => state === 'ready')
      const preferred = ready.filter(isPreferred)
      const assigned = preferred.find((one) => this.#assigned.delete(one))
      const holder = assigned ?? preferred.find(({ running }) => running === 0) ?? preferred[0] ?? ready[0]
      // Nothing has been sent, so starting over at a holder that disagrees is better than waiting for one that has failed.
      if (!begun && !assigned && !this.hasUntried && this.#all.some(({ state }) => state === 'disagrees'))
        throw new NoPeersLeftError()
      if (holder !== undefined) return holder
      if (!this.#all.some(({ state }) => state === 'busy')) {
        if ((await this.keepLast()) || (begun && this.#retryInterrupted()) || (await this.#replace()))
          continue
        throw new NoPeersLeftError()
      }
      if (now() - lookedMs < recheckMs) await sleep(retryMs, signal)
      else {
        lookedMs = now()
        this.#add((await refreshHolders?.().catch(() => [])) ?? [])
      }
    }
  }

  /** Asks whether a holder is the last source, and schedules its next request if so. */
  async keepLast(): Promise<boolean> {
    const { now, isLastSource, ceilingMs } = this.#options
    for (const holder of this.#all) {
      const { peer, unavailability, failingSinceMs } = holder
      if (unavailability === undefined || holder.state === 'lied' || now() - failingSinceMs >= ceilingMs)
        continue
      if ((await isLastSource?.(peer.peerId, unavailability)) !== true) continue
      if (holder.state === 'failed') holder.state = 'busy'
      return true
    }
    return false
  }

  /** @param offset the body offset at which the failure occurred */
  failed(holder: Holder, { kind, retryAfterMs, unavailability }: HolderFailure, offset: number): void {
    if (kind === 'unread' || holder.state === 'lied') return
    const nowMs = this.#options.now()
    if (holder.unavailability === undefined || offset !== holder.failedAt) holder.failingSinceMs = nowMs
    holder.unavailability = unavailability
    holder.retryAtMs = nowMs + (unavailability === 'failed' ? recheckMs : retryAfterMs)
    holder.failedAt = offset
    if (kind === 'busy') {
      holder.state = this.#options.deadline.awaitsBusy(nowMs) ? 'busy' : 'failed'
      return
    }
    if (kind === 'slow') holder.slow ??= 'stalled'
    else {
      holder.state = kind === 'disagrees' ? kind : 'failed'
      holder.wasInterrupted = kind === 'broke-off' && !holder.wasRetried
    }
  }

  /**
   * Excludes the senders of corrupt data. The last of several stays, because the data that it then sends alone shows
   * whether it is at fault. If it is, the others return with `startOver`.
   */
  sentCorrupt(senders: readonly Holder[]): void {
    const isAlone = senders.length === 1
    for (const holder of isAlone ? senders : senders.slice(0, -1))
      holder.state = isAlone ? 'lied' : 'disagrees'
  }

  /** Reinstates the holders that disagree, at most once for each holder of the blob. False if none is left to try. */
  startOver(): boolean {
    const others = this.#all.filter(({ state }) => state === 'disagrees')
    for (const holder of others) holder.state = 'ready'
    const hasMore =
      this.#options.replace === undefined &&
      this.#all.some(({ state }) => state === 'ready' || state === 'busy')
    return (others.length > 0 || hasMore) && this.#restarts++ < this.#all.length
  }

  /** Reinstates the busy holders whose waiting time has passed. */
  #wake(): void {
    const nowMs = this.#options.now()
    for (const holder of this.#all)
      if (holder.state === 'busy' && nowMs >= holder.retryAtMs) holder.state = 'ready'
  }

  /** Reinstates an interrupted holder for its single retry. False if there is none. */
  #retryInterrupted(): boolean {
    if (this.#options.replace !== undefined) return false
    const holder = this.#all.find(({ state, wasInterrupted }) => state === 'failed' && wasInterrupted)
    if (holder === undefined) return false
    Object.assign(holder, { state: 'ready', wasInterrupted: false, wasRetried: true })
    return true
  }

  async #replace(): Promise<boolean> {
    const lost = this.#all.map(({ peer }) => peer.peerId)
    const found = (await this.#options.replace?.(lost)) ?? []
    // A steward names a lost parent again if that node has a new source.
    const again = this.#all.filter(
      ({ peer, state }) => state === 'failed' && found.some((one) => one.peer.peerId === peer.peerId),
    )
    for (const holder of again) holder.state = 'ready'
    if (!this.#add(found) && again.length === 0) return false
    this.#options.deadline.restart(this.#options.now())
    return true
  }

  /** Adds unknown candidates, and returns whether there were any. */
  #add(found: readonly Candidate[]): boolean {
    const known = new Set(this.#all.map(({ peer }) => peer.peerId))
    const added = found
      .filter(({ peer }) => !known.has(peer.peerId))
      .map((one) => newHolder(one, this.#options.now()))
    this.#all.push(...added)
    return added.length > 0
  }
}

function isPreferred({ state, slow }: Holder): boolean {
  return state === 'ready' && slow === undefined
}

function newHolder({ peer, isReserve, roundTripMs = 0, unfinishedOn }: Candidate, nowMs: number): Holder {
  return {
    peer,
    state: 'ready',
    running: 0,
    roundTripMs,
    ...(unfinishedOn && { unfinishedOn }),
    slow: isReserve && 'reserve',
    retryAtMs: 0,
    unavailability: undefined,
    failingSinceMs: nowMs,
    failedAt: 0,
    wasInterrupted: false,
    wasRetried: false,
  }
}
