import { formatEndpoint, type Member, type MemberRecord, type MemberState } from '../../base/core/peer.ts'
import type { Clock, Logger, MetricName, Metrics } from '../../base/core/ports.ts'
import type { MembershipMachine } from './machine/machine.ts'
import { memberStates } from './machine/states.ts'

/** Interval between warnings about the same name conflict. */
const conflictIntervalMs = 600_000
const maxConflicts = 256

/** Log lines and metrics of membership. */
export class MembershipReports {
  readonly #logger: Logger
  readonly #metrics: Metrics
  readonly #clock: Clock
  readonly #conflictsMs = new Map<string, number>()
  readonly #gauges = new Map<MetricName | MemberState, number>()

  constructor(logger: Logger, metrics: Metrics, clock: Clock) {
    this.#logger = logger
    this.#metrics = metrics
    this.#clock = clock
  }

  changed(member: Member, from: MemberState | undefined, reason: string): void {
    const { record, state, incarnation } = member
    this.#metrics.count('starling_membership_changes_total', { to: state })
    const address = record.p2p.map(formatEndpoint)[0]
    const fields = { peerId: record.peerId, name: record.name, address, from, to: state, incarnation, reason }
    if (state === 'suspect' || from === state) this.#logger.debug(fields, 'a member has changed')
    else if (state === 'dead' || state === 'stalled') this.#logger.warn(fields, 'a member is lost')
    else this.#logger.info(fields, state === 'left' ? 'a member has left' : 'a member is alive')
  }

  #nameConflict(name: string, records: readonly MemberRecord[]): void {
    const nowMs = this.#clock.monotonicMs()
    const last = this.#conflictsMs.get(name)
    if (last !== undefined && nowMs - last < conflictIntervalMs) return
    if (this.#conflictsMs.size >= maxConflicts) this.#conflictsMs.clear()
    this.#conflictsMs.set(name, nowMs)
    this.#metrics.count('starling_membership_name_conflicts_total')
    const nodes = records.map(({ peerId, p2p }) => ({ peerId, addresses: p2p.map(formatEndpoint) }))
    this.#logger.warn({ name, nodes }, 'several live nodes have the same name; rename all but one')
  }

  /** Called once a second. */
  tick(machine: MembershipMachine, timers: number): void {
    const byState = Map.groupBy(machine.members(), ({ state }) => state)
    for (const state of memberStates) this.#set('starling_members', byState.get(state)?.length ?? 0, state)
    const alive = (byState.get('alive') ?? []).map(({ signed }) => signed.record)
    for (const [name, records] of Map.groupBy(alive, (record) => record.name))
      if (records.length > 1) this.#nameConflict(name, records)
    const gauges = machine.gauges()
    this.#set('starling_membership_rumours', gauges.queued)
    this.#set('starling_membership_suspicions', gauges.suspicions)
    this.#set('starling_membership_wants', gauges.awaited)
    this.#set('starling_membership_local_health', gauges.health)
    this.#set('starling_membership_timers', timers)
  }

  /** Skips an unchanged value, because updating a gauge costs more than computing it. */
  #set(name: MetricName, value: number, state?: MemberState): void {
    if (this.#gauges.get(state ?? name) === value) return
    this.#gauges.set(state ?? name, value)
    this.#metrics.set(name, value, state === undefined ? {} : { state })
  }
}
