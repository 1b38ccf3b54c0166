import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { RegistryClient } from '../../../../lib/adapters/upstream/registry-client.ts'
import { createUpstreamReach } from '../../../../lib/adapters/upstream/upstream-reach.ts'
import type { Build } from '../../../../lib/base/archive/import-entries.ts'
import { hashPrivate } from '../../../../lib/base/config/private-names.ts'
import { parseRegistries } from '../../../../lib/base/config/registries-file.ts'
import { listedLayerParameter, pathAt } from '../../../../lib/base/core/candidate.ts'
import type { NodeConfig } from '../../../../lib/base/core/config.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { type BlobName, hasCandidates, type LookupQuery } from '../../../../lib/base/core/lookup.ts'
import type { BroadcastBus, PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import type { Service } from '../../../../lib/base/core/ports.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import type { AccessSettings, SettingsSet, TagRules } from '../../../../lib/base/core/settings.ts'
import { shareReads } from '../../../../lib/base/system/shared-reads.ts'
import { createCatalogService } from '../../../../lib/cluster/catalog/service.ts'
import { withImportedTags } from '../../../../lib/images/import/import-facts.ts'
import type { KeepReconciler } from '../../../../lib/images/keep/reconciler.ts'
import { peerPath } from '../../../../lib/mirror/registry/handlers/sources.ts'
import { withLatestTags } from '../../../../lib/mirror/tags/latest-tags.ts'
import { createImageNames } from '../../../../lib/node/image-names.ts'
import { outageActions } from '../../../../lib/node/outages.ts'
import { explainView } from '../../../../lib/node/status/explain.ts'
import { listViews } from '../../../../lib/node/status/list-views.ts'
import { whereView } from '../../../../lib/node/status/node-view.ts'
import { withOutageOutlook } from '../../../../lib/node/status/outage-outlook.ts'
import { quiet } from '../../../cluster/catalog/replica/catalog-node.ts'
import { makeIdentity } from '../../../cluster/catalog/replica/support.ts'
import { seededRng } from '../../../sim/random.ts'
import { fakeMember, fakeMembership, recordingMetrics } from '../../../support/fake-cluster.ts'
import { noFlights, testControl } from '../../../support/registry-control.ts'
import { untilInVirtualTime } from './settling.ts'
import { simulatedKeep } from './simulated-keep.ts'
import { SimulatedStore } from './simulated-store.ts'
import { nodeCount } from './steps.ts'
import type { VirtualTime } from './virtual-time.ts'

export const registries = ['registry.test', 'second.test'] as const
const mirrors = { names: registries, wildcard: false }
/** Starling's own settings name the registries, but not their endpoints. */
const plan = parseRegistries(`mirrors: {${registries.map((name) => `${name}: {}`)}}`, 'registries.yaml')

interface NodesOptions {
  readonly importedDigest?: (name: string) => Digest | undefined
  /** With it, the nodes' own timers run their periodic work. */
  readonly time?: VirtualTime
  /** Selects the nodes' keys, which decide where copies are kept. */
  readonly seed?: number
  /** False on hosts without a kubelet. */
  readonly hasPods?: boolean
}

const isService = (part: unknown): part is Service =>
  part instanceof Object && 'start' in part && 'stop' in part

/** The real catalog, access service, tag resolution, lookups and image list of each node, connected in memory and on a virtual clock. */
export async function startNodes(
  config: () => NodeConfig & AccessSettings & Pick<SettingsSet, 'tagRules'>,
  dir: string,
  client: RegistryClient | (() => RegistryClient),
  { importedDigest, time, hasPods = true, seed = 0 }: NodesOptions = {},
) {
  let nowMs = 0
  let timers: { atMs: number; action: () => void }[] = []
  const clock = time?.clock ?? { monotonicMs: () => nowMs, wallMs: () => 1e12 + nowMs }
  const rng = seededRng(1)
  const tagRules = (registry: string): TagRules =>
    config().tagRules?.(registry) ?? { resolve: true, disputed: 'refuse' }
  const settings = {
    current: () => ({ config: config(), access: config(), tagRules, mirrors, registries: plan }),
  }
  function importedBuild(name: string) {
    const digest = importedDigest?.(name)
    return digest && ({ name, digest } as Build)
  }
  const machines = Array.from({ length: nodeCount }, (_, index) => makeIdentity(`${seed} ${index}`))
    .sort((a, b) => (a.peerId < b.peerId ? -1 : 1))
    .map((identity) => ({ ...identity, store: new SimulatedStore(clock.wallMs), epoch: 0 }))
  const handlers = new Map<string, Parameters<PeerRpc['handle']>[1]>()
  const listeners = new Map<PeerId, Parameters<BroadcastBus['onMessage']>[0]>()
  const keepers = new Map<PeerId, KeepReconciler | undefined>()
  /** The creation time of each namespace that has replaced another. */
  const namespaces = new Map<string, number>()
  const running: Awaited<ReturnType<typeof start>>[] = []

  /** Sends a peer's request to each holder. */
  async function readFrom(
    peers: readonly PeerId[],
    { registry, repository, digest }: BlobName,
    isListedLayer = false,
  ): Promise<Uint8Array | undefined> {
    const target = { kind: 'digest', repository, digest } as const
    for (const { control, store } of running.filter(({ peerId }) => peers.includes(peerId)))
      if ((await control.lookup({ registry, target, from: 'peer', isListedLayer })).found)
        return store.data.get(digest)
    return undefined
  }

  async function start(machine: (typeof machines)[number]) {
    const { peerId, store } = machine
    const others = machines.flatMap((other) => (other === machine ? [] : other.peerId))
    const dataDir = join(dir, peerId)
    await mkdir(dataDir, { recursive: true })
    const membership = fakeMembership(
      machines.map((other, index) => {
        const member = fakeMember(`node-${index}`, { self: other === machine })
        return {
          ...member,
          record: {
            ...member.record,
            peerId: other.peerId,
            privateHash: hashPrivate(config()),
          },
        }
      }),
    )
    const rpc: PeerRpc = {
      handle: (protocol, answer) => void handlers.set(peerId + protocol, answer),
      request: (to, protocol, frame) => Array.fromAsync(handlers.get(to + protocol)?.(peerId, frame) ?? []),
    }
    const announced = createCatalogService({
      ...machine,
      rpc,
      clock,
      rng,
      dataDir,
      mirrors,
      logger: quiet,
      metrics: recordingMetrics(),
      bus: {
        join() {},
        leave() {},
        onMessage: (listener) => void listeners.set(peerId, listener),
        publish: async (name, message) =>
          void others.map((other) => listeners.get(other)?.(name, peerId, message)),
      },
      partners: () => others,
      isAttested: () => true,
      filter: new OfferFilter(),
      epochs: {
        load: async () => machine.epoch,
        save: async (epoch) => void Object.assign(machine, { epoch }),
      },
      timers: {
        after: (delayMs, action) => void timers.push({ atMs: clock.monotonicMs() + delayMs, action }),
        turn: async () => {},
      },
    })
    const isCurrent = (registry: string) => tagRules(registry).resolve === 'current'
    const catalog = withImportedTags(withLatestTags(announced, isCurrent), importedBuild)
    const readLocal = async (digest: Digest) => store.data.get(digest)
    const read = async (blob: BlobName & { readonly isRemote?: boolean }) =>
      (blob.isRemote ? undefined : store.data.get(blob.digest)) ?? readFrom(others, blob)
    const ports = { clock, rng, log: quiet, metrics: recordingMetrics() }
    const registryClient = typeof client === 'function' ? client() : client
    const reach = createUpstreamReach({ ...ports, client: registryClient, isReachableByDefault: true })
    const upstream = Object.assign(reach, { checkTag: shareReads(reach.checkTag) })
    const listPods = hasPods ? async () => store.pods : undefined
    const readNamespace = async (name: string) => ({ createdMs: namespaces.get(name) ?? 0 })
    const parts = {
      catalog,
      membership,
      manifests: { read, readLocal },
      quarantine: { has: () => false, size: () => 0 },
    }
    const names = createImageNames(
      {
        ...ports,
        config: { ...config(), dataDir },
        settings,
        registryClient,
        upstream,
        listPods,
        readNamespace,
      } as never,
      { ...parts, rpc, store: { manifestParents: (digest: Digest) => store.parentsOf(digest) } } as never,
    )
    const { imageAccess, tags, machineTags } = names
    const control = testControl({
      ...(time && { clock, tagSource: names.tagSource, witnesses: imageAccess.images.witnesses }),
      tagRules,
      tags,
      catalog,
      membership,
      machineTags,
      mirrors: () => mirrors,
      access: imageAccess.requests,
      flights: { ...noFlights, serves: ({ digest }) => digest === store.downloading },
    })
    // Every holder is equally good, and no download is in progress.
    const transfers = { order: (members: unknown) => members, avoidedOf() {}, flights: { views: () => [] } }
    const network = { ...parts, ...names, ...transfers }
    const sources = {
      clock,
      settings,
      mirror: { network: () => network },
      activity: { waiting: () => [] },
      upstream,
      registryClient,
      listPods,
    }
    const lists = { ...listViews(() => network as never, clock), images: () => [] }
    const views = withOutageOutlook(lists, sources as never)
    const services = [
      catalog,
      imageAccess,
      ...(time ? Object.values<unknown>({ ...tags }).filter(isService) : [tags.notes]),
    ]
    for (const service of services) await service.start()
    for (const other of others) catalog.setOriginState(other, 'live', mirrors.names)
    const peer = (other: PeerId) => keepers.get(other)
    const keep =
      config().keepUsed &&
      simulatedKeep({ config: config(), network: network as never, store, read, peer, clock })
    keepers.set(peerId, keep)
    store.listener = (change) => {
      imageAccess.storeChanged(change)
      tags.storeChanged(change)
      void catalog.applyStoreChange(change)
      keep?.storeChanged(change)
    }
    store.listener(store.snapshot())
    return {
      peerId,
      store,
      catalog,
      imageAccess,
      tags,
      control,
      views,
      keep,
      declare: outageActions(() => network as never)['outage-declare'],
      explain: (name: string) =>
        explainView(name, {
          ...sources,
          where: (query: string) => whereView(query, { ...network, mirrors } as never),
          containerd: { look() {}, lines: () => [] },
          hosts: { snapshot: config },
          transfers: { recent: () => [] },
          fetching: () => [],
        } as never),
      /** Containerd's request. Resolves to the digest if the mirror serves it. */
      async request(
        registry: string,
        query: Omit<LookupQuery, 'registry' | 'from'>,
        hasCredentials = false,
      ): Promise<Digest | undefined> {
        const asked = { ...query, registry, from: 'containerd' } as const
        let answer = await control.lookup(asked)
        if (!answer.found && answer.challenge !== undefined)
          answer = await control.lookup({ ...asked, token: { challenge: answer.challenge, hasCredentials } })
        if (!answer.found) return query.head ? answer.resolved?.digest : undefined
        if (!hasCandidates(answer)) return undefined
        if (answer.source === 'store') return answer.digest
        for (const { peer } of answer.candidates) {
          const path = pathAt(peer, peerPath('blobs', query.target.repository, answer))
          const { pathname, searchParams } = new URL(path, 'https://peer')
          const repository = pathname.slice('/v2/'.length, pathname.lastIndexOf('/blobs/'))
          const blob = { registry: searchParams.get('ns') ?? '', repository, digest: answer.digest }
          if (await readFrom([peer.peerId], blob, searchParams.has(listedLayerParameter)))
            return answer.digest
        }
        return undefined
      },
      stop() {
        store.listener = () => {}
        upstream.health[Symbol.dispose]()
        if (registryClient !== client) registryClient[Symbol.dispose]()
        return Promise.all([keep?.stop(), ...services.map((service) => service.stop())])
      },
    }
  }

  for (const machine of machines) running.push(await start(machine))
  const node = (index: number) => running[index] as (typeof running)[number]

  async function pass(durationMs: number): Promise<void> {
    nowMs += durationMs
    time?.tick(durationMs)
    for (const { imageAccess, tags } of time ? [] : running) {
      await imageAccess.classify()
      tags.notes.update()
    }
    for (const { keep } of running) await keep?.step()
    const due = timers.filter(({ atMs }) => atMs <= clock.monotonicMs())
    timers = timers.filter(({ atMs }) => atMs > clock.monotonicMs())
    for (const { action } of due) action()
    await (time?.idle() ?? setImmediate())
  }

  return {
    node,
    running,
    namespaces,
    clock,
    async restart(index: number, whileStopped?: () => Promise<void>) {
      await node(index).stop()
      await whileStopped?.()
      running[index] = await start(machines[index] as (typeof machines)[number])
    },
    pass,
    until: untilInVirtualTime(pass),
    [Symbol.asyncDispose]: async () => void (await Promise.all(running.map((one) => one.stop()))),
  }
}
