// Membership tracks which nodes belong to the cluster and which are reachable, using SWIM with the Lifeguard
// extensions. The protocol is a pure state machine in machine/. This service connects it to timers, UDP and TCP
// transports, bootstrap addresses and the snapshot on disk.

import type { PeerHint } from '../../base/core/cluster.ts'
import { describeError } from '../../base/core/errors.ts'
import {
  type Endpoint,
  isReachable,
  type Member,
  type MemberChange,
  type MemberRecord,
} from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { every } from '../../base/system/ticker.ts'
import { Bootstrap } from './bootstrap.ts'
import { Connections } from './connections.ts'
import { MembershipDriver, type ServiceEffect } from './driver.ts'
import { Exchanger } from './exchanger.ts'
import { RecordFetcher } from './fetcher.ts'
import { MembershipMachine } from './machine/machine.ts'
import type { MembershipSnapshot } from './machine/snapshot.ts'
import { MembershipMemory, type SnapshotFile, snapshotFile } from './memory.ts'
import type { ChangeableFacts, MembershipOptions, RunningMembership } from './options.ts'
import { OwnRecord } from './own-record.ts'
import { admitRecord } from './records.ts'
import { RegistryLists } from './registry-lists.ts'
import { MembershipReports } from './reports.ts'
import { MembershipTransport } from './transport.ts'
import { MembersView, registriesHashOf } from './view.ts'

const maintenanceIntervalMs = 1_000
const leaveTimeoutMs = 2_000
/** If the wall clock gains this much on the monotonic clock, the host is assumed to have been suspended. */
const sleptThresholdMs = 2_000

/**
 * Loads the snapshot and creates the service; `start` joins the cluster. Call this before the network starts, so that
 * no message is missed.
 * @throws StarlingError FRAME_TOO_LARGE if the name, zone and addresses do not fit in a member record
 */
export async function createMembershipService(options: MembershipOptions): Promise<RunningMembership> {
  const logger = options.logger.child({ part: 'membership' })
  const file = snapshotFile(options.snapshotPath, logger)
  return new Membership({ ...options, logger }, file, await file.load())
}

class Membership implements RunningMembership {
  readonly #options: MembershipOptions
  readonly #machine: MembershipMachine
  readonly #driver: MembershipDriver
  readonly #view: MembersView
  readonly #record: OwnRecord
  readonly #memory: MembershipMemory
  readonly #reports: MembershipReports
  readonly #transport: MembershipTransport
  readonly #exchanger: Exchanger
  readonly #fetcher: RecordFetcher
  readonly #lists: RegistryLists
  readonly #connections: Connections
  readonly #bootstrap: Bootstrap
  readonly #listeners = new Set<(change: MemberChange) => void>()
  #stopMaintenance: (() => void) | undefined
  #isRecordAnnounced = true
  #clockOffsetMs: number
  #usesDatagrams = true
  #stopListening: () => void = () => undefined
  #onLeft: () => void = () => undefined

  constructor(options: MembershipOptions, file: SnapshotFile, snapshot: MembershipSnapshot | undefined) {
    const { attestations, clock, connector, logger, metrics, own, rng, rpc } = options
    this.#options = options
    const sequence = Math.max(clock.wallMs(), (snapshot?.sequence ?? 0) + 1)
    this.#record = new OwnRecord(own, options.privateKey, options.registries, sequence)
    this.#clockOffsetMs = clock.wallMs() - clock.monotonicMs()
    const machine = new MembershipMachine({
      self: this.#record.sign(),
      incarnation: (snapshot?.incarnation ?? 0) + 1,
      rng,
      ...(options.settings === undefined ? {} : { settings: options.settings }),
      ...(options.endpointsOf === undefined ? {} : { endpointsOf: options.endpointsOf }),
    })
    this.#machine = machine
    this.#view = new MembersView(machine, clock, own.peerId, options.endpointsOf)
    const admit = (received: Parameters<typeof admitRecord>[0]) =>
      admitRecord(received, { attestations, self: own.peerId, logger, metrics })
    this.#memory = new MembershipMemory({
      file,
      machine,
      attestations,
      rng,
      snapshot,
      self: own.peerId,
      admit,
    })
    this.#reports = new MembershipReports(logger, metrics, clock)
    const receive = (from: PeerId, body: Uint8Array, replyTo: Endpoint | undefined) =>
      this.#driver.step({ type: 'message', from, body, replyTo })
    const isConnected = (peerId: PeerId) => this.#connected().includes(peerId)
    const { datagrams } = options
    const sending = { datagrams, rpc, clock, logger, metrics }
    this.#transport = new MembershipTransport({ ...sending, isConnected, receive })
    this.#driver = new MembershipDriver({
      machine,
      clock,
      rpc,
      isConnected,
      isAttested: (peerId) => attestations.isAttested(peerId),
      isSelfRevoked: options.isSelfRevoked,
      send: (to, endpoint, body) => this.#transport.send(to, endpoint, body),
      perform: (effect) => this.#perform(effect),
    })
    this.#lists = new RegistryLists({ rpc, logger, clock, onKnown: (hash) => this.#registriesKnown(hash) })
    this.#lists.add(this.#record.registries)
    this.#exchanger = new Exchanger({
      rpc,
      machine,
      attestations,
      rng,
      logger,
      connected: () => this.#connected(),
      apply: (from, updates) => this.#driver.step({ type: 'updates', from, updates }),
      registriesByHash: (hash) => this.#lists.get(hash),
    })
    this.#fetcher = new RecordFetcher({
      rpc,
      rng,
      logger,
      connected: () => this.#connected(),
      admit,
      accept: (signed) => {
        const { peerId, startedMs } = signed.record
        if (peerId === own.peerId && startedMs !== own.startedMs) options.onDuplicateIdentity?.(signed.record)
        this.#driver.step({ type: 'record', signed })
      },
    })
    const registriesOf = (peerId: PeerId) => this.registriesOf(peerId)
    this.#connections = new Connections({ connector, clock, rng, logger, registriesOf })
    this.#bootstrap = new Bootstrap({
      bootstrap: options.bootstrap,
      connector,
      rng,
      logger,
      self: own.peerId,
      covered: () => this.#view.liveAddresses(),
      remembered: () => this.#memory.remembered(),
      hasLivePeers: () => this.hasLivePeers(),
      exchange: (peer) => this.#exchanger.exchange(peer),
    })
    connector.setAddressBook((peerId) => this.get(peerId)?.endpoints ?? [])
  }

  async start(): Promise<void> {
    if (this.#driver.running) return
    this.#stopListening = this.#options.connector.onConnection((peerId, state) => {
      if (state === 'closed' && !this.#connections.wasDropped(peerId)) this.hint(peerId, 'closed')
    })
    this.#memory.changed(this.#record.sequence)
    await this.#memory.save()
    this.#driver.start()
    if (!this.#isRecordAnnounced) this.#announceOwnRecord()
    this.#checkTransport()
    this.#stopMaintenance = every(maintenanceIntervalMs, () => this.#maintain())
    this.#bootstrap.start()
  }

  async stop(): Promise<void> {
    if (!this.#driver.running) return
    this.#driver.stop()
    this.#stopListening()
    this.#stopMaintenance?.()
    this.#bootstrap.stop()
    this.#fetcher.stop()
    await this.#memory.save()
  }

  async leave(): Promise<void> {
    if (!this.#driver.running) return
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#onLeft = resolve
    const timer = setTimeout(resolve, leaveTimeoutMs)
    this.#bootstrap.stop()
    this.#driver.step({ type: 'leave' })
    await promise
    clearTimeout(timer)
  }

  self(): Member {
    return this.#view.self()
  }

  members(): readonly Member[] {
    return this.#view.all()
  }

  get(peerId: PeerId): Member | undefined {
    return this.#view.get(peerId)
  }

  registriesOf(peerId: PeerId): readonly string[] | undefined {
    if (peerId === this.#options.own.peerId) return this.#record.registries
    const view = this.#machine.get(peerId)
    return view === undefined ? undefined : this.#lists.get(registriesHashOf(view.signed))
  }

  onChange(listener: (change: MemberChange) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  hint(peerId: PeerId, hint: PeerHint): void {
    this.#driver.step({ type: 'hint', peerId, hint })
  }

  setRegistries(registries: readonly string[]): void {
    if (!this.#record.setRegistries(registries)) return
    this.#lists.add(this.#record.registries)
    this.#announceOwnRecord()
  }

  setFacts(change: ChangeableFacts): void {
    if (this.#record.setFacts(change)) this.#announceOwnRecord()
  }

  reannounce(): void {
    this.#record.raiseSequenceAbove(this.#record.sequence)
    this.#announceOwnRecord()
  }

  expel(peerId: PeerId): void {
    this.#driver.step({ type: 'expel', peerId })
  }

  hasLivePeers(): boolean {
    return this.#machine.gauges().live > 1
  }

  outdated(): readonly MemberRecord[] {
    return this.#machine.outdated()
  }

  isOutdated(peerId: PeerId): boolean {
    return this.#machine.isOutdated(peerId)
  }

  #perform(effect: ServiceEffect): void {
    switch (effect.type) {
      case 'fetch':
        this.#fetcher.want(effect.hash, effect.reporter)
        break
      case 'push-pull':
        void (effect.isExact
          ? this.#exchanger.exchange(effect.with)
          : this.#exchanger.pushPullNearby(effect.with))
        break
      case 'changed':
        this.#memberChanged(effect)
        break
      case 'forgotten':
        this.#options.logger.debug({ peerId: effect.peerId }, 'removed an expired member')
        break
      case 'own-record-outdated':
        this.#record.raiseSequenceAbove(effect.sequence)
        this.#announceOwnRecord()
        break
      case 'incarnation':
        this.#memory.changed(this.#record.sequence)
        break
      case 'observed':
        this.#options.metrics.count('starling_membership_events_total', { event: effect.what })
        if (effect.what === 'probe-tcp-only') this.#transport.noteTcpOnlyProbe()
        break
      case 'left':
        this.#onLeft()
        break
    }
  }

  #memberChanged(effect: ServiceEffect & { type: 'changed' }): void {
    const member = this.#view.of(effect.member)
    this.#wantRegistries(member)
    this.#memory.changed(this.#record.sequence)
    this.#reports.changed(member, effect.from, effect.reason)
    this.#notify({ member, from: effect.from })
  }

  #maintain(): void {
    const { clock } = this.#options
    const offsetMs = clock.wallMs() - clock.monotonicMs()
    if (offsetMs - this.#clockOffsetMs > sleptThresholdMs) this.#driver.step({ type: 'slept' })
    this.#clockOffsetMs = offsetMs
    this.#checkTransport()
    const live = this.#view.reachable()
    for (const member of live) this.#wantRegistries(member)
    this.#connections.maintain(live, this.#record.registries)
    this.#reports.tick(this.#machine, this.#driver.timers)
    this.#memory.tick(clock.monotonicMs())
  }

  #checkTransport(): void {
    const datagrams = this.#transport.usesDatagrams()
    if (!datagrams) this.#driver.step({ type: 'connected-peers', peers: this.#connected() })
    if (datagrams === this.#usesDatagrams) return
    this.#usesDatagrams = datagrams
    this.#driver.step({ type: 'transport', datagrams })
  }

  /** Announces the current record. If the service is not running yet, `start` announces it. */
  #announceOwnRecord(): void {
    this.#memory.changed(this.#record.sequence)
    this.#isRecordAnnounced = this.#driver.running
    this.#driver.step({ type: 'own-record', signed: this.#record.sign() })
  }

  #wantRegistries(member: Member): void {
    if (isReachable(member.state)) this.#lists.want(registriesHashOf(member), member.record.peerId)
  }

  /** Notifies listeners again about the members whose registry list has just been fetched. */
  #registriesKnown(hash: string): void {
    for (const view of this.#machine.members()) {
      if (registriesHashOf(view.signed) === hash)
        this.#notify({ member: this.#view.of(view), from: view.state })
    }
  }

  #notify(change: MemberChange): void {
    for (const listener of this.#listeners) {
      try {
        listener(change)
      } catch (error) {
        this.#options.logger.error({ reason: describeError(error) }, 'a membership listener failed')
      }
    }
  }

  #connected(): readonly PeerId[] {
    return this.#options.connector.connections().map(({ peerId }) => peerId)
  }
}
