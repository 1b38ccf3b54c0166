import { randomUUID } from 'node:crypto'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Metrics, Rng } from '../../base/core/ports.ts'
import { createValue } from '../../base/core/value.ts'
import { identityOfServer, nodeOf, serverOf } from '../trust/cluster-changes.ts'
import { type ClusterState, isRevoked } from '../trust/cluster-state.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'
import { tokenBundle } from '../trust/rotation.ts'
import type {
  Acknowledgement,
  JoinAnswer,
  StateAnswer,
  SupervisorApi,
  SupervisorCaller,
  WatchAnswer,
  WatchQuery,
} from './api.ts'
import type { ClusterStore } from './cluster-store.ts'
import type { Enrollment, IssuedCertificates } from './enrollment.ts'
import { hashOf, publishedView } from './published-view.ts'
import { waitForChange } from './waiting.ts'

/** A long poll returns after this time even if nothing has changed. */
const watchMs = 25_000
const maxPeers = 16

export interface SupervisorServiceOptions {
  readonly store: ClusterStore
  readonly enrollment: Enrollment
  readonly clock: Clock
  readonly rng: Rng
  readonly metrics: Metrics
  /** Returns Prometheus metrics for authenticated callers, or undefined if they are disabled. */
  readonly metricsText: () => Promise<string> | undefined
}

export interface SupervisorService extends SupervisorApi {
  /** Returns the revision that each node has acknowledged to any server, by node name. */
  acknowledged(): Readonly<Record<string, Acknowledgement>>
  /** Returns the time since a node joined or last contacted any server, capped at this server's uptime. */
  silentMs(peerId: PeerId): number
  /** Merges acknowledgements received by another server. */
  addAcknowledged(heard: Readonly<Record<string, Acknowledgement>>): void
}

/** Implements the supervisor API, exposing to each caller only the state that its role may see. */
export function createSupervisorService(options: SupervisorServiceOptions): SupervisorService {
  const { store, enrollment, clock, rng, metrics } = options
  const acknowledged = new Map<string, Acknowledgement>()
  /** Incremented when an acknowledgement changes, which wakes the long polls of other servers. */
  const heard = createValue(0)
  /** Monotonic time of the last contact with each enrolled node. */
  let heardMs: Map<PeerId, number> = new Map()
  const boot = randomUUID().slice(0, 8)
  let watchers = 0

  const tagNow = () => `${boot}.${heard.current()}.${hashOf(store.current()).slice(0, 32)}`
  const onStore = (wake: () => void) => store.subscribe(wake)
  const onAll = (wake: () => void) => {
    const ends = [store.subscribe(wake), heard.subscribe(wake)]
    return () => {
      for (const end of ends) end()
    }
  }

  function followNodes({ nodes }: ClusterState): void {
    const nowMs = clock.monotonicMs()
    const peerIds = Object.values(nodes).map(({ peerId }) => peerId)
    heardMs = new Map(peerIds.map((peerId) => [peerId, heardMs.get(peerId) ?? nowMs]))
  }
  followNodes(store.current())
  store.subscribe(followNodes)

  function peersFor(name: string): readonly string[] {
    const { nodes } = store.current()
    const others = Object.entries(nodes).filter(
      ([other, { free, p2p, peerId }]) =>
        other !== name && !free && p2p.length > 0 && !isRevoked(store.current(), peerId),
    )
    const chosen: string[] = []
    while (others.length > 0 && chosen.length < maxPeers) {
      const [entry] = others.splice(Math.floor(rng.next() * others.length), 1)
      chosen.push(...(entry?.[1].p2p.slice(0, 2) ?? []))
    }
    return chosen
  }

  function answer(name: string, issued: IssuedCertificates): JoinAnswer {
    return { ...issued, ...publishedView(store.current()), peers: peersFor(name) }
  }

  function acknowledge(name: string, revision: string): void {
    const before = acknowledged.get(name)?.revision
    acknowledged.set(name, { revision, heardMs: clock.wallMs() })
    if (before !== revision) heard.set(heard.current() + 1)
  }

  async function watch(
    query: WatchQuery,
    caller: SupervisorCaller,
    signal: AbortSignal,
  ): Promise<WatchAnswer> {
    const { peerId } = enrollment.member(caller)
    heardMs.set(peerId, clock.monotonicMs())
    if (query.applied !== undefined) acknowledge(caller.name, query.applied)
    metrics.set('starling_supervisor_watchers', ++watchers)
    try {
      const deadline = clock.monotonicMs() + watchMs
      for (;;) {
        const published = publishedView(store.current())
        const { revision } = published
        const leftMs = deadline - clock.monotonicMs()
        if (revision !== query.seen) return { ...published, peers: peersFor(caller.name) }
        if (leftMs <= 0 || signal.aborted) return { revision, peers: peersFor(caller.name) }
        await waitForChange(onStore, leftMs, signal)
        enrollment.refuseRevoked(caller)
        enrollment.member(caller)
      }
    } finally {
      heardMs.set(peerId, clock.monotonicMs())
      metrics.set('starling_supervisor_watchers', --watchers)
    }
  }

  /**
   * Rejects callers that are not current servers. A former server can issue certificates until the CA is rotated, but
   * it cannot forge an identity proof.
   */
  function refuseOtherServer({ name, identity }: { name: string; identity: PeerId | undefined }): void {
    const hint = 'remove its old server directory and rejoin with a server token'
    if (serverOf(store.current(), name) === undefined) {
      throw new JoinRefusedError('unknown-node', `${name} is not a server of this cluster`, hint)
    }
    if (identity !== undefined && identity === identityOfServer(store.current(), name)) return
    throw new JoinRefusedError('identity', `the server ${name} is registered with a different identity`, hint)
  }

  async function state(
    tag: string | undefined,
    caller: SupervisorCaller & { readonly identity: PeerId | undefined },
    signal: AbortSignal,
  ): Promise<StateAnswer> {
    refuseOtherServer(caller)
    if (tag === tagNow()) await waitForChange(onAll, watchMs, signal)
    enrollment.refuseRevoked(caller)
    refuseOtherServer(caller)
    return {
      tag: tagNow(),
      ...(tag?.split('.')[2] === tagNow().split('.')[2] ? {} : { state: store.current() }),
      acknowledged: Object.fromEntries(acknowledged),
    }
  }

  return {
    caBundle: () => tokenBundle(store.current().authority),
    join: async (request, address) => answer(request.name, await enrollment.join(request, address)),
    renew: async (request, caller) => answer(caller.name, await enrollment.renew(request, caller)),
    watch,
    joinServer: (request, address, identity) => enrollment.joinServer(request, address, identity),
    state,
    revocations: () => store.current().revocations,
    metrics: async () => options.metricsText(),
    acknowledged: () => Object.fromEntries(acknowledged),
    silentMs: (peerId) => clock.monotonicMs() - (heardMs.get(peerId) ?? clock.monotonicMs()),
    addAcknowledged(others) {
      let changed = false
      for (const [name, theirs] of Object.entries(others)) {
        const ours = acknowledged.get(name)
        if (ours !== undefined && ours.heardMs >= theirs.heardMs) continue
        acknowledged.set(name, theirs)
        const node = nodeOf(store.current(), name)
        if (node !== undefined) heardMs.set(node.peerId, clock.monotonicMs())
        changed ||= ours?.revision !== theirs.revision
      }
      if (changed) heard.set(heard.current() + 1)
    },
  }
}
