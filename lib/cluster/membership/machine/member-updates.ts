import { isReachable, type MemberState } from '../../../base/core/peer.ts'
import { type PeerId, publicKeyFromPeerId, shortIdOf } from '../../../base/core/peer-id.ts'
import { AwaitedRecords } from './awaited-records.ts'
import type { MachineContext } from './context.ts'
import type { MemberUpdate } from './messages.ts'
import type { SignedRecord } from './record.ts'
import type { Confirmations, MemberRow } from './row.ts'
import { isLive, overrides } from './states.ts'

/**
 * The source of an update: the member itself, gossip, a push/pull exchange (whose deaths may be stale), or a local
 * probe.
 */
export type UpdateSource = 'itself' | 'gossip' | 'exchange' | 'own-finding'

/** Maximum number of members notified directly that they were reported dead. Other nodes notify the rest. */
const maxDirectNotifications = 32

/** Applies updates to the member table, and refutes those that call this node suspect or dead. */
export class MemberUpdates {
  readonly #context: MachineContext
  readonly #awaited: AwaitedRecords
  /** Short ids of nodes that were revoked. */
  readonly #expelled = new Set<string>()
  /** Called when this node first learns of a suspicion raised by another node. */
  onSuspicion: (member: MemberRow) => void = () => undefined
  #hasFinding = false
  /** Hash of the last reported record that has this node's identity but differs from its current record. */
  #foreignHash = ''
  /** Members that the peer reported dead in the exchange that is being applied. */
  #reportedDead: MemberRow[] = []

  constructor(context: MachineContext) {
    this.#context = context
    this.#awaited = new AwaitedRecords(context)
  }

  get waiting(): number {
    return this.#awaited.size
  }

  /**
   * Returns whether this node has detected a state change since the last call. Such changes are gossiped immediately.
   */
  takeFinding(): boolean {
    const hadFinding = this.#hasFinding
    this.#hasFinding = false
    return hadFinding
  }

  /**
   * Handles the members that an exchange reported dead. If they fit in a packet, they are gossiped. Otherwise a sample
   * is returned for direct notification, because gossip about half the cluster would delay their refutations.
   */
  takeReportedDead(): MemberRow[] {
    const reportedDead = this.#reportedDead
    this.#reportedDead = []
    if (reportedDead.length > this.#context.settings.maxUpdatesPerPacket)
      return this.#context.draw(maxDirectNotifications, reportedDead)
    for (const member of reportedDead) this.#context.gossipQueue.add(member)
    return []
  }

  /** Marks a revoked node as `left` and ignores all further updates about it. */
  expel(peerId: PeerId): void {
    const { table, self } = this.#context
    const shortId = shortIdOf(publicKeyFromPeerId(peerId))
    const member = table.find(shortId)
    if (member === self) return
    this.#expelled.add(shortId)
    this.#remove(member, 'revoked')
  }

  #remove(member: MemberRow | undefined, reason: string): void {
    if (member === undefined || member.state === 'left') return
    this.#transition(member, { ...this.#context.updateOf(member), state: 'left' }, reason, 'own-finding')
  }

  apply(update: MemberUpdate, source: UpdateSource, reporter: PeerId): void {
    const { table, self } = this.#context
    const member = table.find(update.shortId)
    if (this.#isRefused(update, member?.incarnation ?? 0)) return
    if (this.#involvesOutdated(update, member, reporter)) return
    if (member === self) this.#refute(update, reporter)
    else if (member !== undefined && !lacksRecord(member, update)) this.#merge(member, update, source)
    else if (isLive(update.state)) this.#awaited.add(update, reporter)
    else this.#awaited.discardOlder(update)
  }

  /** Applies a state that this node's own failure detector has determined. */
  conclude(
    member: MemberRow,
    state: MemberState,
    accusation: Pick<MemberUpdate, 'accusers' | 'refused'> = {},
  ): void {
    this.#merge(member, { ...this.#context.updateOf(member), state, ...accusation }, 'own-finding')
  }

  #isRefused({ shortId, incarnation }: MemberUpdate, known: number): boolean {
    const isExpelled = this.#expelled.has(shortId)
    if (isExpelled) this.#context.observe('expelled')
    else if (incarnation <= known + this.#context.settings.maxIncarnationStep) return false
    else this.#context.observe('incarnation-refused')
    return true
  }

  #involvesOutdated(update: MemberUpdate, member: MemberRow | undefined, reporter: PeerId): boolean {
    const { outdated } = this.#context
    if (outdated.absorb(update)) return true
    if (member === undefined) return false
    // Only a new record can bring back a member that has been downgraded.
    if (outdated.has(member.signed.record.peerId)) return update.hash === member.signed.hash
    // An outdated node gets no responses, so it takes every member for dead.
    return outdated.has(reporter)
  }

  /** Applies a fetched record. The caller must have verified its signature and attestation. */
  acceptRecord(signed: SignedRecord): void {
    if (this.#expelled.has(signed.shortId)) return
    const { table, self, own, settings } = this.#context
    const update = this.#awaited.take(signed.shortId, signed.hash)
    const member = table.find(signed.shortId)
    if (member === self) {
      if (signed.hash !== own.hash && signed.record.sequence >= own.record.sequence)
        this.#context.emit({ type: 'own-record-outdated', sequence: signed.record.sequence })
      return
    }
    const replaces = member === undefined || signed.record.sequence > member.signed.record.sequence
    if (replaces && this.#context.outdated.judge(signed)) {
      this.#context.observe('outdated')
      this.#remove(member, 'its version is too old')
      return
    }
    if (member !== undefined) {
      if (replaces) member.signed = signed
      if (update !== undefined && overrides(update, member))
        this.#transition(member, update, 'reported by the member', 'gossip')
      else if (replaces) this.#emitChange(member, member.state, 'its record changed')
      return
    }
    if (update === undefined) return
    if (table.size >= settings.maxMembers) {
      this.#context.observe('members-full')
      return
    }
    this.#admit(signed, update)
  }

  /** Replaces this node's record and gossips it with a higher incarnation. */
  publishOwnRecord(signed: SignedRecord): void {
    const { self } = this.#context
    self.signed = signed
    this.#raise(self.incarnation)
    this.#emitChange(self, 'alive', 'its record changed')
  }

  forget(member: MemberRow): void {
    this.#context.gossipQueue.drop(member)
    this.#context.table.remove(member)
    this.#context.emit({ type: 'forgotten', peerId: member.signed.record.peerId })
  }

  #merge(member: MemberRow, update: MemberUpdate, source: UpdateSource): void {
    const { incarnation, state } = update
    this.#awaited.discardOlder(update)
    if (!overrides(update, member)) {
      if (incarnation === member.incarnation && state !== 'alive') this.#confirm(member, update)
      return
    }
    // A death reported after a partition may be stale, so let the member refute it, as memberlist does.
    const isReportedDead = source === 'exchange' && state === 'dead' && isLive(member.state)
    const mayBeStale = isReportedDead && !this.#context.suspicions.reachedMinimumTimeout(member)
    if (!mayBeStale) this.#transition(member, update, reasonOf(update, source), source)
    else if (incarnation > member.incarnation || member.state === 'alive') {
      const suspicion = { ...update, state: 'suspect' } as const
      this.#transition(member, suspicion, 'reported dead by a peer', 'old-death')
      this.#reportedDead.push(member)
    }
  }

  #confirm(member: MemberRow, update: MemberUpdate): void {
    const { self } = this.#context
    let isNew = false
    const { accusers, refused } = this.#confirmationsIn(update)
    for (const [at, accuser] of accusers.entries()) {
      if (!this.#context.suspicions.confirm(member, accuser, at < refused)) continue
      this.#context.observe('confirmed')
      // A confirmation of this node's suspicion is evidence that this node is healthy.
      if (member.suspicion?.accusers.includes(self)) this.#context.health.adjust(-1)
      isNew = true
    }
    if (isNew) this.#context.gossipQueue.add(member)
  }

  /** Only reachable members count as accusers. */
  #confirmationsIn({ accusers = [], refused = 0 }: MemberUpdate): Confirmations {
    const live = (some: readonly string[]) =>
      some.flatMap((shortId) => {
        const accuser = this.#context.table.find(shortId)
        return accuser !== undefined && isReachable(accuser.state) ? [accuser] : []
      })
    return { accusers: live(accusers), refused: live(accusers.slice(0, refused)).length }
  }

  #transition(
    member: MemberRow,
    update: MemberUpdate,
    reason: string,
    source: UpdateSource | 'old-death',
  ): void {
    const { incarnation, state } = update
    const from = member.state
    member.incarnation = incarnation
    if (from !== state) this.#context.table.setState(member, state, this.#context.nowMs)
    this.#context.suspicions.end(member)
    if (state === 'suspect' || state === 'stalled') {
      this.#context.suspicions.begin(member, this.#confirmationsIn(update))
      this.#context.observe('suspected')
      if (source !== 'own-finding') this.onSuspicion(member)
    }
    if (source !== 'old-death') this.#context.gossipQueue.add(member)
    if (from !== state) this.#emitChange(member, from, reason)
    if (source === 'own-finding') this.#hasFinding = true
  }

  #admit(signed: SignedRecord, update: MemberUpdate): void {
    const { table, gossipQueue, nowMs } = this.#context
    const member = table.add(signed, 'alive', update.incarnation, nowMs)
    gossipQueue.add(member)
    this.#emitChange(member, undefined, 'new')
    if (update.state !== 'alive') this.#transition(member, update, reasonOf(update, 'gossip'), 'gossip')
  }

  #refute(update: MemberUpdate, reporter: PeerId): void {
    const { self, own, leaving } = this.#context
    const { incarnation } = self
    const isForeign = update.hash !== own.hash
    const isOld = update.incarnation < incarnation
    // Fetch even an outdated record once, because it may be the only evidence of a clone of this node.
    if (isForeign && !leaving && (!isOld || update.hash !== this.#foreignHash)) {
      this.#foreignHash = update.hash
      this.#context.emit({ type: 'fetch', reporter, shortId: update.shortId, hash: update.hash })
    }
    if (leaving || isOld) return
    if (update.state === 'alive' && update.incarnation === incarnation && !isForeign) return
    if (update.state !== 'alive') {
      this.#context.health.adjust(1)
      this.#context.observe('refuted')
    }
    this.#raise(update.incarnation)
  }

  #raise(above: number): void {
    const { self, gossipQueue } = this.#context
    self.incarnation = above + 1
    gossipQueue.add(self)
    this.#context.emit({ type: 'incarnation', incarnation: above + 1 })
  }

  /** Notifies local listeners. Peers are notified through the gossip queue. */
  #emitChange(member: MemberRow, from: MemberState | undefined, reason: string): void {
    this.#context.emit({ type: 'changed', member: { ...member }, from, reason })
  }
}

/** Whether an update reports a member as live with a record that must be fetched first. */
function lacksRecord(member: MemberRow, update: MemberUpdate): boolean {
  if (update.hash === member.signed.hash) return false
  if (overrides(update, member)) return isLive(update.state)
  return update.incarnation === member.incarnation && update.state === 'alive'
}

function reasonOf({ refused = 0 }: MemberUpdate, source: UpdateSource): string {
  if (source === 'own-finding')
    return refused > 0 ? 'its host refused a connection' : 'no response to a probe'
  if (source === 'itself') return 'reported by the member'
  return source === 'exchange' ? 'reported in a state exchange' : 'reported by gossip'
}
