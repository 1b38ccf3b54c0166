import type { RegistryClient } from '../../adapters/upstream/registry-client.ts'
import { encodeJson, parseJson } from '../../base/archive/documents.ts'
import type { Entry } from '../../base/archive/import-entries.ts'
import type { NodeSettings } from '../../base/config/settings-watcher.ts'
import { forEachBounded } from '../../base/core/bounded.ts'
import type { Changed } from '../../base/core/changes.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { DiskUsage } from '../../base/core/disk-space.ts'
import { type KeptImage, keptName, manifestOf, type UseReport } from '../../base/core/kept-image.ts'
import type { RequestReport } from '../../base/core/lookup.ts'
import { type PeerRpc, rpcProtocols } from '../../base/core/messaging.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ListPods, ReadNamespace } from '../../base/core/pods.ts'
import type { Clock, Logger, Metrics, Service, Subscribable } from '../../base/core/ports.ts'
import { withoutKept } from '../../base/core/store-view.ts'
import { Poll } from '../../base/system/poll.ts'
import { every } from '../../base/system/ticker.ts'
import type { NetworkObserver, PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import type { ImageUses, UseSubscription } from '../copies/image-uses.ts'
import { lossesFile } from '../copies/lost-images.ts'
import type { PullPriority } from '../copies/pull-priority.ts'
import { Backlog } from './backlog.ts'
import { currentPolicy } from './current-policy.ts'
import { buildDescriber, keepCluster, ruleServers } from './keep-facts.ts'
import { keepStore } from './keep-store.ts'
import { Losses } from './losses.ts'
import { MaskedPulls } from './masked-pulls.ts'
import {
  type KeepRequest,
  parseForget,
  parseRequest,
  parseResponse,
  parseRules,
  requestSender,
  responseMessage,
  rulesRequest,
} from './messages.ts'
import { nodesRepository } from './plan/cluster.ts'
import { LocalImages } from './plan/local-images.ts'
import { acceptsDownload, type KeepPolicy, resolutionMs, ruleFor } from './plan/policy.ts'
import { PodUsers } from './pod-users.ts'
import { PullWatch } from './pull-watch.ts'
import { KeepReconciler } from './reconciler.ts'
import { revisionOf, rulesMark, ServerRules } from './server-rules.ts'
import type { KeepState } from './status.ts'

const intervalMs = 2000
/** No pull writes more than this between two ordinary ticks. */
const maxBytesPerTick = 4 * 2 ** 30
const lossesIntervalMs = 10_000
/** A release may be urgent, so it waits only briefly for another keeper. */
const confirmTimeoutMs = 2000
const concurrentNotices = 16
const rulesIntervalMs = 5000
const maxListingIntervalMs = 600_000

export interface KeptImagesOptions {
  readonly settings: Subscribable<NodeSettings>
  readonly network: () => PeerNetwork | undefined
  readonly imports: () => readonly Entry[]
  /** See `imageTests`. */
  readonly isRemoving: (digest: Digest) => boolean
  /** Undefined in a cluster without servers. */
  readonly role: 'server' | 'agent' | undefined
  readonly listPods?: ListPods | undefined
  readonly readNamespace?: ReadNamespace | undefined
  readonly registryClient: RegistryClient
  readonly priority: PullPriority
  readonly uses: ImageUses
  readonly prefetch: {
    diskForCopies(): Promise<DiskUsage | undefined>
    isPrefetching(registry: string, digests: readonly Digest[]): boolean
  }
  readonly clock: Clock
  readonly metrics: Metrics
  readonly log: Logger
}

/** The copies of `keepUsed` and `keep`. */
export interface KeptImages extends Service {
  state(): KeepState | undefined
  readonly admin: AdminActions<`keep-${string}`>
  readonly observer: Omit<NetworkObserver, 'memberChanged'>
}

export function createKeptImages(options: KeptImagesOptions): KeptImages {
  let current: ReturnType<typeof keepOnNetwork> | undefined
  let stopping: Promise<unknown> = Promise.resolve()
  let stopTimer: (() => void) | undefined
  let isStopped = false
  const rules = new Poll(rulesIntervalMs, async () => current?.shareRules())
  const losses = new Poll(lossesIntervalMs, async () => current?.watchLosses())
  const tick = () => current?.tick()
  return {
    state: () => current?.state(),
    admin: { 'keep-forget': async (body) => ({ wasLost: await current?.forget(body) }) },
    observer: {
      stored: (change) => current?.stored(change),
      requested: (report) => current?.requested(report),
      answering(_thread, reports) {
        for (const report of reports) current?.answering(report)
      },
      connected(network) {
        stopping = Promise.all([stopping, current?.stop()])
        current = isStopped ? undefined : keepOnNetwork(options, network.rpc)
      },
    },
    async start() {
      tick()
      stopTimer = every(intervalMs, tick)
      losses.start()
      if (options.role !== undefined) rules.start()
    },
    async stop() {
      isStopped = true
      stopTimer?.()
      // A request to an unresponsive server is not worth a slower shutdown.
      void rules.stop()
      await Promise.all([stopping, current?.stop(), losses.stop()])
    },
  }
}

/** Connects a reconciler to one peer network, whose store and catalog start empty. */
function keepOnNetwork(
  { settings, network, imports, role, listPods, registryClient, prefetch, clock, ...rest }: KeptImagesOptions,
  rpc: PeerRpc,
) {
  const log = rest.log.child({ part: 'keep' })
  const config = () => settings.current().config
  const local = new LocalImages()
  const { priority } = rest
  let applied: KeepPolicy | undefined
  let watched: PeerNetwork | undefined
  let airGapRevision = 0
  let uses: UseSubscription | undefined

  const request = requestSender(rpc)

  const serverRules = new ServerRules({
    servers: () => (watched === undefined ? [] : ruleServers(watched)),
    request: async (server) => parseRules(await request(server, rulesRequest)),
    clock,
  })

  const policy = currentPolicy({
    settings,
    imports,
    isRemoving: rest.isRemoving,
    serverRules,
    hasServers: role !== undefined,
  })

  function cluster() {
    const current = network()
    const isReady = current?.hasInventory() && current.store.status().state === 'connected'
    if (!isReady || current === undefined) return undefined
    return keepCluster(current, (name) => settings.current().tagRules?.(name).resolve === 'current')
  }

  const maskedPulls = new MaskedPulls(local, clock)
  const common = { local, cluster, clock, log, isPulled: (image: KeptImage) => maskedPulls.has(image) }
  const { writer, check, ...facts } = keepStore({
    ...common,
    config,
    network,
    priority,
    registryClient,
    isPrefetching: (registry, digests) => prefetch.isPrefetching(registry, digests),
  })
  const losses = new Losses({
    ...common,
    images: (isSelected) => network()?.catalog.findNames(isSelected) ?? [],
    file: lossesFile(config().dataDir, log),
  })
  const describe = buildDescriber(local, network)
  const backlog = new Backlog({ ...common, policy, describe, metrics: rest.metrics })
  local.onFirstUse = (build) => void backlog.add(build)
  const isMetered = () => config().transfer.metered

  const reconciler = new KeepReconciler({
    ...common,
    ...facts,
    policy,
    onLoss: (copy, cause) => losses.released(copy, cause),
    describe,
    disk: () => prefetch.diskForCopies(),
    isDamaged: (image) =>
      !local.contentOf(image).isComplete || network()?.catalog.lacksParts(manifestOf(image)) !== false,
    announce: (marks, name) => network()?.catalog.setMarks(marks, name),
    announceUse: (marks) => network()?.catalog.setMarks(marks, 'use'),
    async send({ peerId }, message) {
      if (message.type !== 'update') priority.placing(local.contentOf(message.image).blobs)
      const own = { isPulling: priority.isPulling(), isMetered: isMetered() }
      return parseResponse(
        await request(peerId, { ...message, ...own }, message.isLeaving ? confirmTimeoutMs : undefined),
      )
    },
    blobsOf: (image) => writer.blobsOf(image),
    save: (copy, tags, signal) => writer.save(copy, tags, signal),
    release: (copies) => writer.release(copies),
    sweep: () => writer.sweep(),
  })

  /** The node's own rules are its operator's consent. */
  function mayTake({ image, ...flags }: KeepRequest, sender: PeerId): boolean {
    if (local.copy(keptName(image)) || local.contentOf(image).isComplete || ruleFor(policy(), image))
      return true
    const members = network()?.membership
    return acceptsDownload(
      {
        isMetered: isMetered(),
        acceptsOrders: config().spread,
        zone: members?.self().record.zone ?? '',
      },
      { isMetered: flags.isMetered === true, zone: members?.get(sender)?.record.zone },
    )
  }

  rpc.handle(rpcProtocols.keep, async function* (sender, frame) {
    const value = parseJson(frame)
    const [message, removed] = [parseRequest(value), parseForget(value)]
    if (removed !== undefined) await losses.forget(removed)
    if (message?.type === 'rules') return yield encodeJson(config().keep ?? {})
    if (message?.isPulling && message.type !== 'update') priority.sourceIsPulling()
    const isWelcome = message !== undefined && mayTake(message, sender)
    yield encodeJson(responseMessage(isWelcome ? await reconciler.receive(message, sender) : 'declined'))
  })

  const podUsers =
    listPods &&
    new PodUsers(listPods, log, {
      clock,
      stepMs: () => resolutionMs(policy()),
      readNamespace: rest.readNamespace,
    })

  async function onReport(report: UseReport): Promise<boolean> {
    const found =
      config().access.outageAudience === 'namespaces' ? await podUsers?.identify(report.current) : undefined
    reconciler.used({ ...report, current: found?.uses ?? report.current })
    return found?.isComplete !== false
  }

  function watchUses(isOn: boolean): void {
    const { store } = config()
    if (isOn) uses?.listIn(0)
    else uses?.close()
    if (store.type !== 'containerd') reconciler.used({ current: [], started: [], collected: undefined })
    if (!isOn) uses = undefined
    else {
      uses ??= rest.uses.subscribe({
        intervalMs: () => Math.min(maxListingIntervalMs, resolutionMs(policy()) / 2),
        onReport,
        onFailure: () => reconciler.used(undefined),
      })
    }
  }

  const isDiskTight = () => reconciler.headroomBytes < maxBytesPerTick
  const pullWatch = new PullWatch({
    clock,
    isPulling: () => priority.isPulling(),
    isUrgent: () => check.hasWork || maskedPulls.isRunning || isDiskTight(),
    onTick() {
      void check.run()
      if (maskedPulls.isRunning) void reconciler.step()
      else if (isDiskTight()) void reconciler.checkSpace()
    },
    // The blobs of a failed pull must be masked again.
    onEnd: () => reconciler.schedule(),
  })

  function clusterChanged(repositories?: Changed): void {
    losses.clusterChanged(repositories)
    reconciler.clusterChanged(repositories)
  }

  return {
    answering: (report: RequestReport) => maskedPulls.requested(report),
    state(): KeepState | undefined {
      const state = reconciler.state()
      // The store reports an outage of containerd.
      const failures = cluster() ? [...reconciler.problems(), ...check.problems()] : []
      const reports = { failures, lost: losses.list(), vanished: losses.vanished(), backlog: backlog.state() }
      return state && { ...state, ...reports }
    },
    /** Several nodes can have noticed one loss, so the peers forget it too. */
    async forget(message: unknown): Promise<boolean> {
      const removed = parseForget(message)
      if (removed === undefined || !(await losses.forget(removed))) return false
      const view = cluster()
      const peers = view?.nodes(removed.registry).filter(({ peerId }) => peerId !== view.self.peerId) ?? []
      void forEachBounded(peers, concurrentNotices, async ({ peerId }) => {
        await request(peerId, message).catch(() => {})
      })
      return true
    },
    requested(report: RequestReport): void {
      maskedPulls.requested(report)
      if (!check.requested(report)) return
      pullWatch.begin()
      void check.run()
    },
    async watchLosses(): Promise<void> {
      const { used, rules } = policy()
      if ((used ?? rules) === undefined) return
      const copies = [used, ...(rules?.rules ?? [])].map((terms) => terms?.copies ?? 0)
      await losses.watch(Math.max(...copies))
    },
    stored(change: StoreChange): void {
      if (change.type === 'image-deleted' && withoutKept(change))
        check.suspect(local.blobsUnder(change.namespace, change.name))
      reconciler.storeChanged(change)
      // The pull may need the space of each masked layer as soon as it has stored its own.
      if (maskedPulls.isRunning) reconciler.schedule(true)
      // Containerd may have restarted, and the first containers follow soon.
      if (change.type === 'snapshot') uses?.listIn(0)
    },
    tick(): void {
      if (watched !== network()) {
        watched = network()
        watched?.catalog.onChanged((_, repositories) => clusterChanged(repositories))
        watched?.tags.followUses((build, userId) => reconciler.wanted.lastUseMs(build, userId))
        watched?.membership.onChange(() => clusterChanged(new Set([nodesRepository])))
        clusterChanged()
      }
      // In an air gap, the node may keep a retagged image under its new name.
      const { revision = 0 } = watched?.imageAccess.airGaps ?? {}
      if (airGapRevision !== revision) clusterChanged()
      airGapRevision = revision
      if (applied !== policy()) {
        applied = policy()
        watchUses(applied.used !== undefined || applied.rules !== undefined)
        reconciler.settingsChanged()
        losses.clusterChanged()
      }
      backlog.update()
      pullWatch.pace()
      if (watched !== undefined) void Promise.all([reconciler.step(), check.run()])
    },
    async shareRules(): Promise<void> {
      const { keep } = config()
      const registries = role === 'server' ? (watched?.catalog.registries() ?? []) : []
      const marks = keep ? registries.map((name) => ({ ...rulesMark(name), value: revisionOf(keep) })) : []
      watched?.catalog.setMarks(marks, 'keep-rules')
      if (keep === undefined) await serverRules.refresh()
    },
    async stop(): Promise<void> {
      watchUses(false)
      pullWatch.stop()
      check.stop()
      await Promise.all([reconciler.stop(), writer.close()])
    },
  }
}
