import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import type { RegistryClient } from '../../../../lib/adapters/upstream/registry-client.ts'
import type { Build } from '../../../../lib/base/archive/import-entries.ts'
import { hashPrivate } from '../../../../lib/base/config/private-names.ts'
import { listedLayerParameter, pathAt } from '../../../../lib/base/core/candidate.ts'
import type { NodeConfig } from '../../../../lib/base/core/config.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { type BlobName, hasCandidates, type LookupQuery } from '../../../../lib/base/core/lookup.ts'
import type { BroadcastBus, PeerRpc } from '../../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { OfferFilter } from '../../../../lib/base/core/reference.ts'
import type { AccessSettings, SettingsSet, TagRules } from '../../../../lib/base/core/settings.ts'
import { hostPlatform } from '../../../../lib/base/system/host-platform.ts'
import { createCatalogService } from '../../../../lib/cluster/catalog/service.ts'
import { withImportedTags } from '../../../../lib/images/import/import-facts.ts'
import type { KeepReconciler } from '../../../../lib/images/keep/reconciler.ts'
import { createImageAccess } from '../../../../lib/mirror/access/service.ts'
import { peerPath } from '../../../../lib/mirror/registry/handlers/sources.ts'
import { withLatestTags } from '../../../../lib/mirror/tags/latest-tags.ts'
import { MachineTags } from '../../../../lib/mirror/tags/machine-tags.ts'
import { listViews } from '../../../../lib/node/status/list-views.ts'
import { withOutageOutlook } from '../../../../lib/node/status/outage-outlook.ts'
import { createTags } from '../../../../lib/node/tags.ts'
import { quiet } from '../../../cluster/catalog/replica/catalog-node.ts'
import { makeIdentity } from '../../../cluster/catalog/replica/support.ts'
import { seededRng } from '../../../sim/random.ts'
import { fakeMember, fakeMembership, recordingMetrics } from '../../../support/fake-cluster.ts'
import { noFlights, testControl } from '../../../support/registry-control.ts'
import { untilInVirtualTime } from './settling.ts'
import { simulatedKeep } from './simulated-keep.ts'
import { SimulatedStore } from './simulated-store.ts'
import { nodeCount } from './steps.ts'

export const registries = ['registry.test', 'second.test'] as const
const mirrors = { names: registries, wildcard: false }

/** The real catalog, access service, tag resolution, lookups and image list of each node, connected in memory and on a virtual clock. */
export async function startNodes(
  config: () => NodeConfig & AccessSettings & Pick<SettingsSet, 'tagRules'>,
  dir: string,
  client: RegistryClient,
  importedDigest: (name: string) => Digest | undefined = () => undefined,
) {
  let nowMs = 0
  let timers: { atMs: number; action: () => void }[] = []
  const clock = { monotonicMs: () => nowMs, wallMs: () => 1e12 + nowMs }
  const rng = seededRng(1)
  const tagRules = (registry: string): TagRules =>
    config().tagRules?.(registry) ?? { resolve: true, disputed: 'refuse' }
  const settings = { current: () => ({ config: config(), access: config(), tagRules }) }
  function importedBuild(name: string) {
    const digest = importedDigest(name)
    return digest && ({ name, digest } as Build)
  }
  const machines = Array.from({ length: nodeCount }, makeIdentity)
    .sort((a, b) => (a.peerId < b.peerId ? -1 : 1))
    .map((identity) => ({ ...identity, store: new SimulatedStore(clock.wallMs), epoch: 0 }))
  const handlers = new Map<string, Parameters<PeerRpc['handle']>[1]>()
  const listeners = new Map<PeerId, Parameters<BroadcastBus['onMessage']>[0]>()
  const keepers = new Map<PeerId, KeepReconciler | undefined>()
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
        after: (delayMs, action) => void timers.push({ atMs: nowMs + delayMs, action }),
        turn: async () => {},
      },
    })
    const isCurrent = (registry: string) => tagRules(registry).resolve === 'current'
    const catalog = withImportedTags(withLatestTags(announced, isCurrent), importedBuild)
    const imageAccess = createImageAccess({
      isDeclared: (registry): boolean => tags.declarations.has(registry),
      rpc,
      clock,
      rng,
      catalog,
      membership,
      client,
      log: quiet,
      config: { dataDir },
      settings: config,
      mirrors: () => mirrors,
      upstream: { responds: async () => true },
      originalsOf: (_, asked) => [asked],
      parentsOf: async (digest) => store.parentsOf(digest),
      readLocal: async (digest) => store.data.get(digest),
    })
    const read = async (blob: BlobName & { readonly isRemote?: boolean }) =>
      (blob.isRemote ? undefined : store.data.get(blob.digest)) ?? readFrom(others, blob)
    const machineTags = new MachineTags({ catalog, membership, read, machine: hostPlatform() })
    const tags = createTags(
      {
        config: { ...config(), dataDir },
        registryClient: client,
        upstream: {
          checkTag: client.checkTag.bind(client),
          limitOf: (registry: string) => client.limits.of(registry),
          health: { async resolved() {}, list: () => [] },
        } as never,
        rng,
        listPods: async () => store.pods,
        clock,
        log: quiet,
        metrics: recordingMetrics(),
      },
      {
        catalog,
        membership: membership as never,
        machineTags,
        tagRules,
        imageAccess,
      },
    )
    const control = testControl({
      tagRules,
      tags,
      catalog,
      membership,
      machineTags,
      mirrors: () => mirrors,
      access: imageAccess.requests,
      flights: { ...noFlights, serves: ({ digest }) => digest === store.downloading },
    })
    const network = { catalog, membership, imageAccess, machineTags, tags, manifests: { read } }
    const lists = { ...listViews(() => network as never, clock), images: () => [] }
    const views = withOutageOutlook(lists, { clock, settings, mirror: { network: () => network } } as never)
    for (const service of [catalog, imageAccess, tags.notes]) await service.start()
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
      /** Containerd's request. Resolves to the digest if the mirror serves it. */
      async request(
        registry: string,
        query: Omit<LookupQuery, 'registry' | 'from'>,
      ): Promise<Digest | undefined> {
        const answer = await control.lookup({ ...query, registry, from: 'containerd' })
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
        return Promise.all([keep?.stop(), imageAccess.stop(), tags.notes.stop(), catalog.stop()])
      },
    }
  }

  for (const machine of machines) running.push(await start(machine))
  const node = (index: number) => running[index] as (typeof running)[number]

  async function pass(durationMs: number): Promise<void> {
    nowMs += durationMs
    for (const { imageAccess } of running) await imageAccess.classify()
    for (const { tags } of running) tags.notes.update()
    for (const { keep } of running) await keep?.step()
    const due = timers.filter(({ atMs }) => atMs <= nowMs)
    timers = timers.filter(({ atMs }) => atMs > nowMs)
    for (const { action } of due) action()
    await setImmediate()
  }

  return {
    node,
    running,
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
