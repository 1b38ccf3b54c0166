import type { PeerId } from '../../../base/core/peer-id.ts'
import { chooseChainEnd, chooseNewLeader, chooseParent, type FlightPopulation } from './choose-parent.ts'
import { CorruptFlights } from './corrupt-downloads.ts'
import { type FlightKey, keyText } from './flight-key.ts'
import { FlightTree, type Participant } from './flight-tree.ts'
import type { FlightMessage } from './messages.ts'
import { type FlightSettings, silenceMs } from './settings.ts'

export type StewardEvent =
  | {
      readonly type: 'message'
      readonly from: PeerId
      readonly zone: string
      readonly message: FlightMessage
    }
  /** A member is dead or has left. */
  | { readonly type: 'member-gone'; readonly peerId: PeerId }
  | { readonly type: 'tick' }

export type StewardEffect =
  | { readonly type: 'send'; readonly to: PeerId; readonly message: FlightMessage }
  /** A leader's bytes did not match the digest: it gets no followers for a while. */
  | { readonly type: 'barred'; readonly peerId: PeerId; readonly key: FlightKey }

/** One flight, as the API shows it. */
export interface FlightSummary extends FlightKey {
  readonly participants: readonly {
    readonly peerId: PeerId
    readonly parent: PeerId | undefined
    readonly root: boolean
    readonly depth: number
    readonly offset: number
    readonly sizeBytes: number | undefined
  }[]
}

/** A parent that this many children reported lost gets no more, even if its own reports arrive. */
const maxLossReports = 3
/** For this long after a verdict, the parent in a progress report is ignored: the report may have been sent before. */
const settledMs = 1000

export interface Flight {
  readonly key: FlightKey
  readonly tree: FlightTree
}

const isComplete = ({ progress }: Participant): boolean => progress.state === 'done'
/** The image's leader, which other nodes have named but which has not claimed this blob itself. */
const isAwaited = (one: Participant): boolean => one.silent && !isComplete(one)
const hasData = (one: Participant): boolean => isComplete(one) || one.progress.offset > 0

/** Any message shows that its sender is alive, so that it may have children again. */
function heardFrom(sender: Participant, zone: string, nowMs: number): void {
  Object.assign(sender, { zone, heardMs: nowMs, silent: false })
  if (sender.lossReports < maxLossReports) sender.lossReports = 0
}

type Of<T extends FlightMessage['type']> = Extract<FlightMessage, { type: T }>

/**
 * Assigns the roles in the flights of the digests whose steward this node is: the first claimant leads, each further one gets a parent.
 * All state is soft: entries that no claim or report renews expire, and a new steward rebuilds the trees from the reports of the
 * participants. Bounded by the number of flights, and by the members that sent something lately.
 */
export class Steward {
  readonly #settings: FlightSettings
  readonly #flights: Map<string, Flight>
  readonly #corruptFlights: CorruptFlights
  readonly #populationOf: (registry: string) => FlightPopulation
  readonly #zoneOf: (holder: PeerId) => string

  /**
   * @param zoneOf the zone of a holder, which sends no messages of its own
   * @param flights the flights of a previous steward, which continue
   */
  constructor(
    settings: FlightSettings,
    zoneOf: (holder: PeerId) => string = () => '',
    flights = new Map<string, Flight>(),
    populationOf: (registry: string) => FlightPopulation = () => ({
      nodes: Number.POSITIVE_INFINITY,
      roundTripMs: 0,
    }),
  ) {
    this.#populationOf = populationOf
    this.#flights = flights
    this.#zoneOf = zoneOf
    this.#settings = settings
    this.#corruptFlights = new CorruptFlights(settings)
  }

  get size(): number {
    return this.#flights.size
  }

  step(event: StewardEvent, nowMs: number): StewardEffect[] {
    if (event.type === 'tick') this.#expire(nowMs)
    else if (event.type === 'member-gone') {
      for (const [text, { tree }] of this.#flights) this.#remove(text, tree.get(event.peerId))
    } else if (event.message.type === 'claim')
      return this.#claim(event.from, event.zone, event.message, nowMs)
    else if (event.message.type === 'progress')
      return this.#progress(event.from, event.zone, event.message, nowMs)
    return []
  }

  summaries(): FlightSummary[] {
    return [...this.#flights.values()].map(({ key, tree }) => ({
      ...key,
      participants: [...tree.all()].map(({ peerId, parent, root, depth, progress }) => ({
        peerId,
        parent: parent?.peerId,
        root,
        depth,
        offset: progress.offset,
        sizeBytes: progress.sizeBytes,
      })),
    }))
  }

  #claim(from: PeerId, zone: string, claim: Of<'claim'>, nowMs: number): StewardEffect[] {
    const verdict = (what: Of<'verdict'>['verdict'], parent?: PeerId): StewardEffect[] => {
      const tree = this.#flights.get(keyText(claim))?.tree
      const intervalMs = this.#intervalMs(tree?.size ?? 0)
      const above = parent && tree?.get(parent)
      const root = above && tree?.rootOf(above)
      const leader = root?.root === true && !(root.silent && isComplete(root)) && { leader: root.peerId }
      const message = {
        type: 'verdict',
        id: claim.id,
        verdict: what,
        parent: what === 'follow' ? parent : undefined,
        intervalMs,
        ...leader,
      } as const
      return [{ type: 'send', to: from, message }]
    }
    const text = keyText(claim)
    if (this.#corruptFlights.isCorrupt(text, from)) {
      // A corrupt download will fail its digest check, so it gets no followers.
      if (claim.offset > 0) return verdict('none')
      this.#corruptFlights.renew(text, from)
    }
    const mayServe = claim.slots > 0 && !this.#corruptFlights.isBarred(from, nowMs)
    const mayLead = mayServe && claim.cannotLead !== true
    const flight = this.#flightFor(claim, mayLead || claim.holders.length > 0 || claim.leader !== undefined)
    if (flight === undefined) return verdict('none')
    const { tree } = flight
    this.#addHolders(tree, claim.holders, from, nowMs)
    if (tree.size === 0 && claim.leader !== undefined && claim.leader !== from)
      this.#addRoot(tree, claim.leader, nowMs)
    // An expected leader would be appointed after this claimant's own downloads, which breaks the order of download-queue.ts.
    if (claim.cannotWait && mayLead)
      for (const one of [...tree.all()]) if (isAwaited(one) && one.peerId !== from) tree.remove(one)
    const known = tree.get(from)
    // The claimant has deleted the blob since it was recorded as a holder.
    if (known !== undefined && (isComplete(known) || (isAwaited(known) && !mayLead))) tree.remove(known)
    const me = tree.get(from) ?? tree.add(from, nowMs)
    const { offset, sizeBytes } = claim
    heardFrom(me, zone, nowMs)
    Object.assign(me, { slots: mayServe ? claim.slots : 0, cannotLead: !mayLead, decidedMs: nowMs })
    me.progress = { state: me.progress.state, offset, sizeBytes: sizeBytes ?? me.progress.sizeBytes }
    if (me.claimId !== claim.id) for (const peer of claim.lost) this.#lost(tree, me, peer, nowMs)
    me.claimId = claim.id
    if (me.root && claim.lost.length === 0) return verdict('lead')
    if (me.parent !== undefined) return verdict('follow', me.parent.peerId)
    const parent =
      chooseParent(tree, me, this.#settings, this.#populationOf(claim.registry)) ??
      (claim.lost.length > 0 ? chooseNewLeader(tree, me, nowMs, this.#settings) : undefined)
    if (parent !== undefined && claim.cannotWait && !hasData(tree.rootOf(parent))) {
      this.#remove(text, me)
      return verdict('defer', parent.peerId)
    }
    if (parent !== undefined && tree.attach(me, parent)) {
      me.followedMs.set(parent.peerId, nowMs)
      return verdict('follow', parent.peerId)
    }
    if (mayLead) {
      tree.makeRoot(me)
      return verdict('lead')
    }
    this.#remove(text, me)
    return verdict('none')
  }

  /** Undefined if there is no such flight, and none may begin. */
  #flightFor({ registry, digest }: FlightKey, canCreate: boolean): Flight | undefined {
    const text = keyText({ registry, digest })
    const known = this.#flights.get(text)
    if (known !== undefined || !canCreate || this.#flights.size >= this.#settings.maxFlights) return known
    const flight = { key: { registry, digest }, tree: new FlightTree() }
    this.#flights.set(text, flight)
    return flight
  }

  /** Holders of the whole blob are roots. */
  #addHolders(tree: FlightTree, holders: readonly PeerId[], claimant: PeerId, nowMs: number): void {
    for (const peer of holders) {
      if (peer === claimant) continue
      const holder = this.#addRoot(tree, peer, nowMs)
      holder.progress = { ...holder.progress, state: 'done' }
    }
  }

  /** Adds a root that a claimant has named, and that sends no reports itself. */
  #addRoot(tree: FlightTree, peerId: PeerId, nowMs: number): Participant {
    const root = tree.get(peerId) ?? tree.add(peerId, nowMs)
    if (!root.silent) {
      tree.makeRoot(root)
      Object.assign(root, { silent: true, zone: this.#zoneOf(peerId), slots: this.#settings.maxFanout })
    }
    root.heardMs = nowMs
    return root
  }

  /**
   * Removes a lost parent if it is silent; otherwise only this child avoids it. A parent that has received a new source
   * since is excused, because the failure was probably that of its old source.
   */
  #lost(tree: FlightTree, child: Participant, peer: PeerId, nowMs: number): void {
    const lost = tree.get(peer)
    if (child.parent?.peerId === peer) tree.detach(child)
    // A stand-in has not assigned the parent, so it excuses only one that has reported a loss itself.
    const unknownMs = lost?.lost.size ? Number.NEGATIVE_INFINITY : nowMs
    if (lost !== undefined && lost.decidedMs > (child.followedMs.get(peer) ?? unknownMs)) {
      child.lost.delete(peer)
      return
    }
    const isNew = !child.lost.has(peer)
    child.lost.add(peer)
    if (lost === undefined) return
    if (isNew) lost.lossReports++
    if (isAwaited(lost) || nowMs - lost.heardMs > this.#settings.patienceMs) tree.remove(lost)
  }

  #progress(from: PeerId, zone: string, report: Of<'progress'>, nowMs: number): StewardEffect[] {
    const text = keyText(report)
    if (report.state === 'gone' || report.state === 'wrong') {
      const tree = this.#flights.get(text)?.tree
      const me = tree?.get(from)
      if (tree === undefined || me === undefined) return []
      if (report.state === 'wrong') return this.#wrong(text, tree, me, nowMs)
      this.#remove(text, me)
      return []
    }
    const isBarred = this.#corruptFlights.isBarred(from, nowMs)
    if (this.#corruptFlights.isCorrupt(text, from) || (isBarred && report.role === 'lead')) return []
    const flight = this.#flightFor(report, true)
    if (flight === undefined) return []
    const { tree } = flight
    const me = tree.get(from) ?? tree.add(from, nowMs)
    if (report.role === 'lead' || report.state === 'done') {
      // A trial gives a follower a new source without a claim, which excuses it like a verdict: see `#lost`.
      if (me.parent !== undefined && report.state !== 'done') me.decidedMs = nowMs
      if (!me.root) tree.makeRoot(me)
    } else if (report.parent !== undefined && nowMs - me.decidedMs >= settledMs) {
      this.#acceptParent(tree, me, report.parent, nowMs)
    }
    heardFrom(me, zone, nowMs)
    me.slots = isBarred ? 0 : report.slots
    me.progress = { state: report.state, offset: report.offset, sizeBytes: report.sizeBytes }
    const end =
      nowMs - me.decidedMs >= settledMs
        ? chooseChainEnd(tree, me, this.#settings, this.#populationOf(report.registry))
        : undefined
    if (end === undefined || !tree.attach(me, end)) return []
    Object.assign(me, { moves: me.moves + 1, decidedMs: nowMs })
    me.followedMs.set(end.peerId, nowMs)
    return [{ type: 'send', to: from, message: { type: 'move', ...flight.key, parent: end.peerId } }]
  }

  /**
   * Accepts a parent that another steward assigned. One that is not known yet is added, so that `attach` can see its descendants. A
   * parent that would close a cycle is refused.
   */
  #acceptParent(tree: FlightTree, me: Participant, parent: PeerId, nowMs: number): void {
    if (me.parent?.peerId === parent || parent === me.peerId) return
    me.root = false
    if (!tree.attach(me, tree.get(parent) ?? tree.add(parent, nowMs))) tree.detach(me)
  }

  /** Bars the root that supplied corrupt data, and removes all participants that read it. */
  #wrong(text: string, tree: FlightTree, reporter: Participant, nowMs: number): StewardEffect[] {
    const key = this.#flights.get(text)?.key
    const root = tree.rootOf(reporter)
    const corruptFlights = [...tree.all()].filter((one) => !one.silent && tree.isBelow(one, root))
    this.#corruptFlights.markCorrupt(
      text,
      corruptFlights.map(({ peerId }) => peerId),
      nowMs,
    )
    for (const participant of corruptFlights) this.#remove(text, participant)
    if (key === undefined || root.silent || !root.root) return []
    this.#corruptFlights.bar(root.peerId, nowMs)
    const barred = { type: 'barred', peerId: root.peerId, key } as const
    if (root === reporter) return [barred]
    const { offset, sizeBytes } = root.progress
    const message = { type: 'status', ...key, state: 'wrong', offset, sizeBytes, quietMs: 0 } as const
    return [barred, { type: 'send', to: root.peerId, message }]
  }

  #intervalMs(participants: number): number {
    const { reportIntervalMs, maxReportsPerSecond } = this.#settings
    return Math.max(reportIntervalMs, Math.round((participants * 1000) / maxReportsPerSecond))
  }

  #expire(nowMs: number): void {
    this.#corruptFlights.expire(nowMs)
    for (const [text, { tree }] of this.#flights) {
      const limitMs = silenceMs(this.#settings, this.#intervalMs(tree.size))
      for (const participant of [...tree.all()]) {
        const isKept = participant.silent && participant.children.size > 0
        if (!isKept && nowMs - participant.heardMs > limitMs) this.#remove(text, participant)
      }
      if (tree.size === 0) this.#flights.delete(text)
    }
  }

  #remove(text: string, participant: Participant | undefined): void {
    const tree = this.#flights.get(text)?.tree
    if (tree === undefined || participant === undefined) return
    tree.remove(participant)
    if (tree.size === 0) this.#flights.delete(text)
  }
}
