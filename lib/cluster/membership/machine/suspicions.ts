import { maxAccusers } from './messages.ts'
import type { Confirmations, MemberRow, Suspicion } from './row.ts'
import type { MembershipSettings } from './settings.ts'
import type { MemberTable } from './table.ts'

/** Number of accusers with refused connections that shortens a suspicion. A two-node cluster needs only one. */
const enoughRefused = 2

const stepMs = 20
/** Longer timeouts are rounded up to coarser steps, which adds at most 5%. */
const coarser = [
  { fromMs: 10_000, steps: 25 },
  { fromMs: 2000, steps: 5 },
]

/**
 * Rounds a deadline up to a timer step. Suspicions with the same step share a timer, so a rack failure does not create
 * thousands of timers.
 */
export function dueStep(nowMs: number, endMs: number): number {
  const waitMs = endMs - nowMs
  const steps = coarser.find(({ fromMs }) => waitMs >= fromMs)?.steps ?? 1
  return steps * Math.ceil(Math.max(endMs, nowMs) / (steps * stepMs))
}

/** Limits timeout restarts, so that a member that sends messages but never refutes is eventually declared dead. */
const maxPostponements = 3

/**
 * Computes the suspicion timeout from the cluster size and the number of confirmations after the first accuser
 * (Lifeguard §3.2).
 */
export function suspicionTimeoutMs(
  members: number,
  confirmations: number,
  settings: MembershipSettings,
): number {
  const minimum =
    settings.suspicionFactor * Math.max(1, Math.log10(Math.max(1, members))) * settings.probeIntervalMs
  const expected = Math.max(0, Math.min(settings.suspicionConfirmations, members - 2))
  if (expected === 0) return minimum
  const maximum = settings.suspicionMaxFactor * minimum
  const share = Math.log(confirmations + 1) / Math.log(expected + 1)
  return Math.max(minimum, maximum - (maximum - minimum) * share)
}

/** The part of the machine context that suspicion timeouts need. */
interface SuspicionContext {
  readonly settings: MembershipSettings
  readonly table: MemberTable
  readonly nowMs: number
  schedule(kind: 'suspicion', afterMs: number, token: number): void
}

/** Tracks suspected members and their timeouts. */
export class Suspicions {
  readonly #context: SuspicionContext
  readonly #suspected = new Set<MemberRow>()
  /** Members by scheduled expiry step. An entry is stale if its suspicion has since ended or been rescheduled. */
  readonly #ends = new Map<number, Set<MemberRow>>()

  constructor(context: SuspicionContext) {
    this.#context = context
  }

  /** Members that are suspect or stalled. */
  get size(): number {
    return this.#suspected.size
  }

  begin(member: MemberRow, { accusers, refused }: Confirmations): void {
    this.#suspected.add(member)
    const startedMs = this.#context.nowMs
    member.suspicion = { accusers, refused, startedMs, due: Number.POSITIVE_INFINITY, postponed: 0 }
    this.#scheduleExpiry(member, member.suspicion)
  }

  /** Suspects without a known accuser: a push/pull reported them dead. */
  withoutAccuser(): MemberRow[] {
    return [...this.#suspected].filter(({ suspicion }) => suspicion?.accusers.length === 0)
  }

  /** Whether a suspicion with a known accuser has lasted for the minimum timeout. */
  reachedMinimumTimeout({ state, suspicion }: MemberRow): boolean {
    if (suspicion === undefined || state === 'stalled' || suspicion.accusers.length === 0) return false
    const { settings, table, nowMs } = this.#context
    const minimumMs = suspicionTimeoutMs(table.live.length, settings.suspicionConfirmations, settings)
    return nowMs - suspicion.startedMs >= minimumMs
  }

  /** Adds an accuser, up to the limit. Returns false if nothing changed. */
  confirm(member: MemberRow, accuser: MemberRow, isRefused: boolean): boolean {
    const { suspicion } = member
    if (suspicion === undefined) return false
    const { accusers, refused } = suspicion
    if (isRefused ? refused >= enoughRefused : accusers.length >= maxAccusers) return false
    const at = accusers.indexOf(accuser)
    if (at !== -1 && (!isRefused || at < refused)) return false
    const others = accusers.filter((one) => one !== accuser)
    suspicion.accusers = (isRefused ? [accuser, ...others] : [...others, accuser]).slice(0, maxAccusers)
    if (isRefused) suspicion.refused++
    this.#scheduleExpiry(member, suspicion)
    return true
  }

  end(member: MemberRow): void {
    this.#suspected.delete(member)
    member.suspicion = undefined
  }

  /** Restarts the suspicion timeout of a member that has just shown a sign of life. */
  postpone(member: MemberRow): void {
    const { suspicion } = member
    if (suspicion === undefined || suspicion.postponed >= maxPostponements) return
    suspicion.postponed++
    this.#restart(member, suspicion)
  }

  /** Extends all timeouts after a local stall, because refutations may be waiting in socket buffers. */
  extendAll(byMs: number): void {
    for (const member of this.#suspected) {
      const { suspicion } = member
      if (suspicion === undefined) continue
      suspicion.startedMs += byMs
      suspicion.due = Number.POSITIVE_INFINITY
      this.#scheduleExpiry(member, suspicion)
    }
  }

  /** Restarts all timeouts after this node was suspended and could not receive refutations. */
  restartAll(): void {
    for (const member of this.#suspected)
      if (member.suspicion !== undefined) this.#restart(member, member.suspicion)
  }

  /** Ends the suspicions that expire at this step and returns their members. */
  expire(step: number): MemberRow[] {
    const over = [...(this.#ends.get(step) ?? [])].filter(({ suspicion }) => suspicion?.due === step)
    this.#ends.delete(step)
    for (const member of over) this.end(member)
    return over
  }

  #restart(member: MemberRow, suspicion: Suspicion): void {
    suspicion.startedMs = this.#context.nowMs
    suspicion.due = Number.POSITIVE_INFINITY
    suspicion.refused = 0
    this.#scheduleExpiry(member, suspicion)
  }

  /** Schedules the expiry of a suspicion, or brings it forward after a confirmation. */
  #scheduleExpiry(member: MemberRow, suspicion: Suspicion): void {
    const { settings, table, nowMs } = this.#context
    const members = table.live.length
    const confirmations = Math.max(0, suspicion.accusers.length - 1)
    const timeoutMs =
      member.state === 'stalled'
        ? settings.stalledTimeoutMs
        : suspicionTimeoutMs(members, confirmations, settings)
    const deadlineMs = suspicion.startedMs + timeoutMs
    const isRefused = suspicion.refused >= Math.min(enoughRefused, Math.max(1, members - 1))
    const endMs = isRefused ? Math.min(deadlineMs, nowMs + settings.refusedSuspicionMs) : deadlineMs
    const due = dueStep(nowMs, endMs)
    if (due >= suspicion.due) return
    suspicion.due = due
    const others = this.#ends.get(due)
    if (others !== undefined) {
      others.add(member)
      return
    }
    this.#ends.set(due, new Set([member]))
    this.#context.schedule('suspicion', due * stepMs - nowMs, due)
  }
}
