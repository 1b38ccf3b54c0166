// Lets nodes share a download that is still in progress (a flight). The pure `planner/` assigns leaders and parents,
// and this service connects it to timers, the network and containerd's downloads.

import type { ListedDownload, StoreChange } from '../../base/core/content-store.ts'
import type { BlobName, Claim, FlightNote, TransferProgress, WaitingRequest } from '../../base/core/lookup.ts'
import type { FlightView } from '../../base/core/ops-view.ts'
import type { MemberChange } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Service } from '../../base/core/ports.ts'
import { within } from '../../base/system/within.ts'
import { Downloads } from './downloads.ts'
import { ExpectedBlobs } from './expected-blobs.ts'
import { FlightMemory, type FlightsOptions } from './options.ts'
import { Claimant } from './planner/claimant.ts'
import type { ClaimantEffect, ClaimantEvent, Want } from './planner/claimant-events.ts'
import type { QueuedDownload } from './planner/download-queue.ts'
import { type FlightKey, keyText } from './planner/flight-key.ts'
import { type ImageName, isReadDirectly } from './planner/image-leaders.ts'
import type { FlightMessage, Progress } from './planner/messages.ts'
import type { FlightFacts } from './planner/role-health.ts'
import { defaultFlightSettings } from './planner/settings.ts'
import { Steward } from './planner/steward.ts'
import { StewardRunner } from './steward-runner.ts'
import { Stewards } from './stewards.ts'
import { FlightTransport } from './transport.ts'
import { flightViews } from './views.ts'

/** Where this zone has holders, smaller blobs are read from them without a claim, which would take as long as the blob. */
const arrangedFromBytes = 256 * 2 ** 10
/** The maximum number of children, unless the upload limit is lower. */
const maxSlots = 4
/** If the store does not respond in this time, the node can follow but cannot be a parent. */
const maxPeekMs = 4000

/** A parent, a requeue, or undefined for the registry. */
type Source = PeerId | 'requeue' | undefined

export interface KnownHolders extends Pick<Claim, 'lost' | 'sizeBytes' | 'offset' | 'canRequeue'> {
  readonly repository: string
  /** Nodes that have the whole blob. */
  readonly holders: readonly PeerId[]
  /** One of them is healthy and in this node's zone. */
  readonly hasNearHolder: boolean
  /** Containerd has not requested the blob yet, so this node cannot lead it. */
  readonly isAhead?: boolean | undefined
  /** This node is pulling several tags or platforms of the repository, so its last leader may not need the blob. */
  readonly hasOtherImages?: boolean
}

/** This node's part in the flights of the cluster: as steward, as leader and as follower. */
export interface FlightsService extends Service {
  /**
   * Returns the peers to read a blob from, in order. An empty list means the registry. Resolves within the claim
   * timeout and never rejects.
   */
  holdersFor(blob: FlightKey, known: KnownHolders): Promise<readonly PeerId[] | 'requeue'>
  /** Containerd is resolving an image, which is its first step in a pull. */
  beginPull(image: ImageName): void
  /** See `Claimant.watch`. */
  watch(progress: TransferProgress, uploadRate: number | undefined): FlightFacts
  /** See `RegistryControl.sendHeadersEarly`. */
  sendHeadersEarly(request: WaitingRequest): Promise<number | undefined>
  /** Lists containerd's open downloads. Never rejects. */
  list(): Promise<readonly ListedDownload[]>
  /** Leads a blob's flight without a claim, whether or not it has a leader. */
  lead(blob: BlobName): Promise<void>
  /** Keeps leading a blob, but for no other node until it is complete. */
  withdraw(key: FlightKey): void
  /** Stops following a blob whose spool no longer grows. */
  abandon(key: FlightKey): void
  /** Counts a requeue, and leaves the blob's flight unless a spool continues it. False if another requeue could fail the pull. */
  requeue(key: FlightKey, keepsRole?: boolean): Promise<boolean>
  /** Whether this node is downloading the blob, so that peers may read it here. */
  serves(key: FlightKey): boolean
  /** Waits while this node leads the blob's image, and its containerd may be about to request the blob. */
  expect(blob: BlobName): Promise<void>
  /** Must be called after the catalog has applied the change. */
  storeChanged(change: StoreChange): void
  hasRoles(): boolean
  /** The number of live nodes that mirror a registry. */
  nodeCount(registry: string): number
  note(note: FlightNote): Promise<void>
  memberChanged(change: MemberChange): void
  views(): FlightView[]
}

export function createFlightsService(options: FlightsOptions): FlightsService {
  const { self, memberOf, isEnabled, sources, clock, log, metrics } = options
  const settings = { ...defaultFlightSettings, ...options.settings }
  const { roles, flights } = options.memory ?? new FlightMemory()
  const stewards = new Stewards(options)
  const steward = new Steward(settings, zoneOf, flights, (registry) => ({
    nodes: stewards.count(registry),
    roundTripMs: sources.roundTripMs(self),
  }))
  const expected = new ExpectedBlobs()
  const claimant = new Claimant(
    settings,
    {
      stewardsOf: (key) => stewards.of(key),
      isHeld: ({ registry, digest }) => options.hasLocal(registry, digest),
      isExpected: (key) => expected.has(key),
      sources,
    },
    roles,
  )
  const downloads = new Downloads(options.store, options.spoolOf)
  /** Requests that wait for a verdict, by number. */
  const waiting = new Map<number, (source: Source) => void>()
  const createdAtMs = clock.wallMs()
  let nextRequest = 1
  let wake: { readonly atMs: number; readonly timer: NodeJS.Timeout } | undefined
  let running = false

  const stewardRunner = new StewardRunner({ steward, send, nameOf, clock, log, metrics })
  const transport = new FlightTransport({ ...options, receive })

  function zoneOf(peerId: PeerId): string {
    return memberOf(peerId)?.record.zone ?? ''
  }

  function nameOf(peerId: PeerId): string {
    return memberOf(peerId)?.record.name ?? peerId
  }

  function receive(from: PeerId, message: FlightMessage): void {
    if (!running) return
    if (message.type === 'claim' || message.type === 'progress') {
      if (!isEnabled(message.registry)) return
      stewardRunner.step({ type: 'message', from, zone: zoneOf(from), message })
    } else step({ type: 'message', from, message })
  }

  function send(to: PeerId, message: FlightMessage): void {
    if (to === self) receive(self, message)
    else transport.send(to, message)
  }

  function step(event: ClaimantEvent): void {
    if (!running) return
    for (const effect of claimant.step(event, clock.monotonicMs())) perform(effect)
    arm()
  }

  function perform(effect: ClaimantEffect): void {
    if (effect.type === 'send') send(effect.to, effect.message)
    else if (effect.type === 'look') void look(effect.key)
    else if (effect.type === 'verdict') settle(effect)
    else {
      downloads.forget(effect.key)
      countRoles()
      metrics.count('starling_flights_ended_total', { role: effect.role, why: effect.why })
      const level = effect.why === 'wrong' || effect.why === 'stalled' ? 'warn' : 'debug'
      log[level]({ ...effect.key, role: effect.role, why: effect.why }, 'a role in a flight ended')
    }
  }

  function settle(effect: Extract<ClaimantEffect, { type: 'verdict' }>): void {
    const { request, verdict, parent } = effect
    metrics.count('starling_flight_claims_total', { verdict })
    waiting.get(request)?.(verdict === 'requeue' ? verdict : parent)
    waiting.delete(request)
    countRoles()
  }

  function countRoles(): void {
    for (const role of ['lead', 'follow'] as const)
      metrics.set('starling_flights', [...roles.values()].filter((own) => own.role === role).length, { role })
  }

  async function look(key: FlightKey): Promise<void> {
    const role = roles.get(keyText(key))
    const waitsForParent =
      role?.role === 'follow' && clock.monotonicMs() - role.waitedMs < settings.patienceMs
    const progress = await downloads.look(key, !waitsForParent)
    if (!claimant.hasRole(key)) downloads.forget(key)
    else if (progress !== undefined || !downloads.isStarting) step({ type: 'seen', key, progress })
    if (progress?.state === 'done' && options.hasLocal(key.registry, key.digest)) step({ type: 'held', key })
  }

  async function peek(key: FlightKey): Promise<Progress | undefined> {
    const looking = downloads.peek(key).then((progress) => {
      if (progress?.state !== 'wrong') return progress
      // A quick retry precedes the next look, which would find only the new attempt.
      step({ type: 'seen', key, progress })
      return downloads.peek(key)
    })
    const seen = await within(maxPeekMs, looking).catch(() => {
      void looking.then(() => claimant.hasRole(key) || downloads.forget(key))
    })
    return seen?.state === 'wrong' ? undefined : (seen ?? undefined)
  }

  /** Containerd's current attempt at a download that `peek` has found. */
  function queued(key: FlightKey, isEmpty = false): QueuedDownload | undefined {
    const attempt = downloads.attemptMs(key)
    return attempt === undefined ? undefined : { attempt, isInherited: attempt < createdAtMs, isEmpty }
  }

  /** Sends an event to the claimant, and waits for its verdict. */
  function request(eventOf: (request: number) => ClaimantEvent): Promise<Source> {
    if (!running) return Promise.resolve(undefined)
    const { promise, resolve } = Promise.withResolvers<Source>()
    waiting.set(nextRequest, resolve)
    step(eventOf(nextRequest++))
    return promise
  }

  function want(facts: Omit<Want, 'request' | 'slots'>): Promise<Source> {
    const slots = Math.min(maxSlots, options.maxConcurrentUploads())
    const source = request((request) => ({ type: 'want', request, slots, ...facts }))
    expected.requested(facts)
    return source
  }

  /** Runs `use` with the state of a download, which stays open afterwards only for a role. */
  async function withDownload<T>(
    key: FlightKey,
    use: (seen: Progress | undefined) => T | Promise<T>,
  ): Promise<T> {
    const result = await use(options.isWithheld(key.digest) ? undefined : await peek(key))
    if (!claimant.hasRole(key)) downloads.forget(key)
    return result
  }

  /** Sets the single timer to the claimant's next deadline. */
  function arm(): void {
    const atMs = claimant.wakeAtMs
    if (!running || atMs === undefined || (wake !== undefined && wake.atMs <= atMs)) return
    clearTimeout(wake?.timer)
    const timer = setTimeout(
      () => {
        wake = undefined
        step({ type: 'wake' })
      },
      Math.max(1, atMs - clock.monotonicMs()),
    )
    wake = { atMs, timer }
  }

  return {
    async start() {
      running = true
      stewardRunner.step({ type: 'tick' })
      // Roles may have continued from the previous service.
      countRoles()
      arm()
    },
    async stop() {
      running = false
      stewardRunner.stop()
      clearTimeout(wake?.timer)
      for (const done of waiting.values()) done(undefined)
      waiting.clear()
      expected.close()
      await downloads.close()
    },
    async holdersFor(
      key,
      { repository, lost, holders, hasNearHolder, sizeBytes, offset, canRequeue, isAhead, hasOtherImages },
    ) {
      const nodes = stewards.count(key.registry)
      const imageLeader = claimant.directLeader({ ...key, repository }, clock.monotonicMs())
      // During a rollout, all nodes would read it from the leader, whose uplink feeds the other layers.
      const needsNoTree = (size: number) =>
        hasNearHolder &&
        size < arrangedFromBytes &&
        (imageLeader === undefined || isReadDirectly(size, nodes))
      // A size from the manifest avoids a file system lookup.
      const isKnownSmall = sizeBytes !== undefined && needsNoTree(sizeBytes)
      // After two lost parents, a complete copy is safer than another peer that may depend on the same source.
      const prefersHolders = lost.length > 1 && hasNearHolder
      if (!running || !isEnabled(key.registry) || isKnownSmall || prefersHolders) return holders
      // All other nodes have the blob, so none could follow this one.
      if (hasNearHolder && holders.length >= nodes - 1) return holders
      const needsOwnLeader = holders.length > 0 || hasOtherImages === true
      const leader = needsOwnLeader || lost.length > 0 ? undefined : imageLeader
      const claim = async (seen: Progress | undefined) => {
        if (needsNoTree(seen?.sizeBytes ?? 0)) return undefined
        const startedMs = clock.monotonicMs()
        const download = canRequeue === true ? queued(key, offset === 0) : undefined
        // An avoided holder becomes no root, so only the leader tries it, and its failure does not break the tree.
        const roots = holders.filter((peerId) => !sources.isAvoided(peerId))
        const isSmall = isReadDirectly(seen?.sizeBytes, nodes)
        const facts = { seen, lost, download, isSmall, isAhead, needsOwnLeader }
        const source = await want({ ...key, repository, holders: roots, ...facts })
        log.debug(
          {
            ...key,
            role: claimant.roles.get(keyText(key))?.role,
            parent: source === 'requeue' ? undefined : source && nameOf(source),
            durationMs: Math.round(clock.monotonicMs() - startedMs),
          },
          'a claim was answered',
        )
        return source
      }
      const parent =
        leader !== undefined && isReadDirectly(sizeBytes, nodes)
          ? await claim({ state: 'absent', offset: 0, sizeBytes })
          : await withDownload(key, claim)
      if (parent === 'requeue') return 'requeue'
      return parent === undefined ? holders : [parent, ...holders.filter((holder) => holder !== parent)]
    },
    watch(progress, uploadRate) {
      // No status arrives while the peer network restarts, which is not the parent's fault.
      const role = running ? undefined : roles.get(keyText(progress))
      if (role !== undefined) role.unanswered = 0
      return claimant.watch(progress, uploadRate, clock.monotonicMs())
    },
    sendHeadersEarly: ({ isResume, ...key }) =>
      withDownload(key, (seen) => {
        const download = queued(key)
        const isAffordable =
          seen?.sizeBytes !== undefined &&
          download &&
          claimant.sendHeadersEarly({ ...key, isResume }, download)
        return isAffordable ? seen.sizeBytes : undefined
      }),
    beginPull: (image) => claimant.beginPull(image),
    list: () => downloads.list(),
    async lead({ registry, repository, digest }) {
      const key = { registry, digest }
      const facts = { ...key, repository, lost: [], holders: [], isTrial: true } as const
      if (isEnabled(registry)) await withDownload(key, (seen) => want({ ...facts, seen }))
      // A trial may take less than the interval between two looks.
      downloads.watch(key, () => void look(key))
    },
    withdraw: (key) => step({ type: 'withdraw', key }),
    abandon: (key) => step({ type: options.hasLocal(key.registry, key.digest) ? 'held' : 'abandon', key }),
    async requeue({ registry, digest }, keepsRole = false) {
      const key = { registry, digest }
      const verdict = await withDownload(key, () => {
        const download = queued(key)
        return download && request((request) => ({ type: 'requeue', request, key, download, keepsRole }))
      })
      return verdict === 'requeue'
    },
    nodeCount: (registry) => stewards.count(registry),
    expect: (blob) =>
      expected.wait(blob, () => (running ? claimant.expectsUntilMs(blob) - clock.monotonicMs() : 0)),
    storeChanged(change) {
      const blobs =
        change.type === 'blob-put' ? [change.blob] : change.type === 'image-put' ? change.blobs : []
      for (const { key } of [...roles.values()])
        if (blobs.some(({ digest }) => digest === key.digest) && options.hasLocal(key.registry, key.digest))
          step({ type: 'held', key })
    },
    hasRoles: () => claimant.roles.size > 0,
    serves: (key) => isEnabled(key.registry) && claimant.serves(key) && !options.isWithheld(key.digest),
    async note({ registry, digest, parent, what, bytes }) {
      const key = { registry, digest }
      metrics.count('starling_flight_bytes_total', {}, bytes)
      if (what === 'ended') step({ type: 'transfer-ended', key, parent })
      if (what === 'wrong') {
        const node = memberOf(parent)?.record.name
        log.warn({ ...key, parent: node }, 'data from a shared download does not match its digest')
        // Record the offset, which distinguishes this corrupt download from a later attempt.
        await look(key)
        step({ type: 'wrong', key })
      }
    },
    memberChanged({ member }) {
      stewards.changed()
      step({ type: 'members' })
      if (member.state === 'dead' || member.state === 'left')
        stewardRunner.step({ type: 'member-gone', peerId: member.record.peerId })
    },
    views: () =>
      flightViews(self, claimant.roles.values(), steward.summaries(), memberOf, clock.monotonicMs()),
  }
}
