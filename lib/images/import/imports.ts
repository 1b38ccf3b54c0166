import { setTimeout as delay } from 'node:timers/promises'
import type { PodContainer } from '../../adapters/stores/containerd/pod-containers.ts'
import {
  type Build,
  type Entry,
  isBuild,
  mergeEntries,
  parseEntry,
  parseEntryList,
  sourceOf,
} from '../../base/archive/import-entries.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import { type Digest, isDigest } from '../../base/core/digest.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { PeerRpc } from '../../base/core/messaging.ts'
import type { AdminActions } from '../../base/core/ops-view.ts'
import { isReachable } from '../../base/core/peer.ts'
import { formatPlatform } from '../../base/core/platform.ts'
import type { Clock, Logger, Service } from '../../base/core/ports.ts'
import { type Problem, problemsOf } from '../../base/core/problems.ts'
import { someOf } from '../../base/core/some-of.ts'
import { hostPlatform } from '../../base/system/host-platform.ts'
import { Poll } from '../../base/system/poll.ts'
import { every } from '../../base/system/ticker.ts'
import type { PeerNetwork } from '../../mirror/wiring/peer-network-parts.ts'
import { contentPathOf, imageDisks } from '../copies/disk-watch.ts'
import { readBuildContent } from './cluster/build-blobs.ts'
import type { ListedImport } from './cluster/client.ts'
import { entriesFile, readEntryDirectory } from './cluster/entry-files.ts'
import { OutdatedContainers } from './cluster/outdated-containers.ts'
import { ImportReconciler } from './cluster/reconciler.ts'
import { serveSurveys, surveyPeers, textsIn } from './cluster/survey.ts'
import type { BuildSpread } from './desired/placement.ts'
import type { BuildState } from './desired/plan.ts'
import { asOneBlob } from './desired/space.ts'
import { catalogMark, clusterFacts } from './import-facts.ts'

const intervalMs = 2000
const containersIntervalMs = 10_000
/** The time within which the catalog shows the blobs of a new pin. */
const inventoryTimeoutMs = 5000

export interface ClusterImportsOptions {
  readonly config: () => NodeConfig
  /** The mounted ConfigMap. */
  readonly dir: string | undefined
  readonly network: () => PeerNetwork | undefined
  readonly clock: Clock
  readonly log: Logger
}

/** The imports of `kubectl starling import`. Start it before the mirror, so that the first pull finds the entries. */
export interface ClusterImports extends Service {
  readonly admin: AdminActions<`imports-${string}`>
  readonly reconciler: Pick<ImportReconciler, 'buildOf' | 'entries' | 'isRemoving' | 'storing' | 'progress'>
  problems(): Problem[]
  stored(change: StoreChange): void
  connected(rpc: PeerRpc): void
}

export function createClusterImports(options: ClusterImportsOptions): ClusterImports {
  const { config, dir, network, clock } = options
  const log = options.log.child({ part: 'imports' })
  const platform = formatPlatform(hostPlatform())
  const file = entriesFile(config().dataDir, log)
  const operations = () => import('./cluster/apply.ts')
  let invalid: readonly string[] = []
  let hasPins = false
  let hasChanged = false
  let watched: PeerNetwork | undefined
  let stopTimer: (() => void) | undefined

  const isInUse = () => hasPins || reconciler.entries().length > 0

  const disk = () => imageDisks(network()?.store.source())

  function cluster() {
    const current = network()
    return current?.hasInventory() && current.store.status().state === 'connected'
      ? clusterFacts(current)
      : undefined
  }

  /** A corrupt blob looks complete to the store, so pinning it again would succeed without end. */
  async function confirmIntact(build: Build, signal: AbortSignal): Promise<void> {
    for (const untilMs = clock.monotonicMs() + inventoryTimeoutMs; reconciler.isDamaged(build);) {
      if (clock.monotonicMs() > untilMs)
        throw new StarlingError('NOT_FOUND', `the copy of ${build.name} is damaged`)
      await delay(50, undefined, { signal })
    }
  }

  const readManifest = async (build: Build, digest: Digest) =>
    network()?.manifests.read({ ...sourceOf(build), digest })

  const reconciler: ImportReconciler = new ImportReconciler({
    platform,
    cluster,
    disk,
    readManifest,
    clock,
    log,
    announce: (marks) => network()?.catalog.setMarks(marks.map(catalogMark), 'imports'),
    save: (state) => file.save(() => state),
    list: async () =>
      (await operations()).listLocal(config(), (name) =>
        reconciler.entries().some((entry) => entry.name === name),
      ),
    async apply(change, signal, onProgress) {
      const contentPath = contentPathOf(network()?.store.source())
      await (await operations()).applyChange(change, {
        config: config(),
        disk,
        contentPath,
        signal,
        onProgress,
      })
      if (change.type === 'pin') await confirmIntact(change.build, signal)
    },
  })

  let listContainers: (() => Promise<PodContainer[]>) | undefined
  const outdated = new OutdatedContainers({
    host: hostPlatform(),
    buildOf: (name) => reconciler.buildOf(name),
    readManifest,
    async list() {
      const { store } = config()
      if (store.type !== 'containerd' || !reconciler.entries().some(isBuild)) return []
      const { podContainers } = await import('../../adapters/stores/containerd/pod-containers.ts')
      listContainers ??= podContainers(store.socket)
      return listContainers()
    },
  })
  const containersPoll = new Poll(containersIntervalMs, () => outdated.check())

  async function readDirectory(): Promise<Entry[] | undefined> {
    if (dir === undefined) return undefined
    const found = await readEntryDirectory(dir)
    invalid = found.invalid
    return found.entries
  }
  const record = async () => reconciler.record((await readDirectory()) ?? [])
  const poll = new Poll(intervalMs, record, () => textsIn(dir))

  function tick(): void {
    if (!isInUse()) return
    if (watched !== network()) {
      const changed = () => {
        hasChanged = true
      }
      watched = network()
      watched?.catalog.onChanged(changed)
      changed()
    }
    if (hasChanged || !reconciler.isSettled()) void reconciler.step()
    hasChanged = false
  }

  /** A node whose store is unavailable must still report its entries. */
  async function bundledAmong(names: readonly string[]) {
    if (names.length === 0) return []
    return (await operations()).listBundled(config(), names).catch((error) => {
      log.warn({ error: describeError(error) }, "cannot list the tags of this node's bundles")
      return []
    })
  }

  /** Every node can read the recorded entries itself. */
  async function describe(names: readonly string[]) {
    const asked = new Set(names)
    return {
      platform,
      disk: await disk(),
      entries:
        asked.size === 0
          ? reconciler.unrecorded()
          : reconciler.entries().filter(({ name }) => asked.has(name)),
      pinned: reconciler.pins().flatMap(({ name, digest }) => (asked.has(name) ? digest : [])),
      bundled: await bundledAmong([...asked]),
    }
  }

  async function survey(names: readonly string[]) {
    const current = network()
    const { name, zone } = config().node
    const createdMs = current?.membership.self().record.createdMs
    const peers = (current?.membership.members() ?? []).flatMap(({ self, state, record }) =>
      !self && isReachable(state) ? record : [],
    )
    const others = current === undefined ? [] : await surveyPeers(current.host, peers, names)
    return [{ name, zone, createdMs, ...(await describe(names)), entries: reconciler.entries() }, ...others]
  }

  async function readyCluster() {
    await reconciler.step()
    const facts = cluster()
    if (facts !== undefined) return facts
    throw new StarlingError('OPS_UNAVAILABLE', `${config().node.name} is not sharing images now`, {
      hint: `see ${advice.command('status')}`,
    })
  }

  async function spreadOf(build: Build): Promise<BuildSpread> {
    const facts = await readyCluster()
    const content = await readBuildContent(build, (digest) => readManifest(build, digest))
    const blobs = content?.blobs ?? asOneBlob(build)
    return {
      blobs: blobs.map((blob) => ({ ...blob, holders: facts.holders(build, [blob.digest]) })),
      tagged: facts.tagged(build.name).map(({ node }) => node),
    }
  }

  const field = (body: unknown, name: string) => (isObject(body) ? body[name] : undefined)

  return {
    reconciler,
    admin: {
      'imports-disk': async () => ({ disk: await disk() }),
      'imports-survey': (body) => survey(textsIn(field(body, 'names'))),
      async 'imports-declare'(body) {
        const role = (['hold', 'release'] as const).find((one) => one === field(body, 'role'))
        await reconciler.declare(parseEntryList(field(body, 'entries')), role)
        void reconciler.step()
        return {}
      },
      async 'imports-spread'(body) {
        const build = parseEntry(field(body, 'build'))
        if (build === undefined || !isBuild(build)) throw new StarlingError('USAGE', 'the build is invalid')
        return spreadOf(build)
      },
      async 'imports-remove'(body) {
        const removal = parseEntry(field(body, 'removal'))
        if (removal === undefined || isBuild(removal))
          throw new StarlingError('USAGE', 'the removal is invalid')
        await reconciler.remove(removal, textsIn(field(body, 'digests')).filter(isDigest))
        return {}
      },
      async 'imports-removals'() {
        await readyCluster()
        return reconciler.removals()
      },
      async 'imports-progress'(body) {
        const names = new Set(textsIn(field(body, 'names')))
        await readyCluster()
        return reconciler.progress().filter(({ build }) => names.has(build.name))
      },
      async 'imports-list'() {
        if (network() === undefined && !isInUse()) return { imports: [] }
        const facts = await readyCluster()
        // Only some nodes know an entry that the ConfigMap lacks.
        const entries = mergeEntries((await survey([])).flatMap((node) => node.entries))
        const imports = (await reconciler.preview(entries, facts)).map(listed)
        return { imports: imports.sort((a, b) => (a.name < b.name ? -1 : 1)) }
      },
    },
    problems: () => [
      ...reconciler.problems(),
      ...outdated.problems(),
      ...problemsOf(
        'CONFIG_INEFFECTIVE',
        invalid.length === 0
          ? undefined
          : `the ConfigMap starling-imports has invalid entries; delete its keys ${someOf(invalid, 3)}`,
      ),
    ],
    stored(change) {
      if (change.type === 'blob-put' || change.type === 'blob-deleted') return
      const images = change.type === 'snapshot' ? change.images : 'image' in change ? [change.image] : []
      hasPins ||= images.some(({ importRecord }) => importRecord !== undefined)
      reconciler.storeChanged()
      if (change.type === 'snapshot') setImmediate(tick)
    },
    connected: (rpc) => serveSurveys(rpc, describe),
    async start() {
      await reconciler.restore((await file.load()) ?? { entries: [], removing: [] }, await readDirectory())
      if (dir !== undefined) poll.start()
      containersPoll.start()
      stopTimer = every(intervalMs, tick)
    },
    async stop() {
      stopTimer?.()
      await Promise.all([poll.stop(), containersPoll.stop()])
      await reconciler.stop()
      await file.settled()
    },
  }
}

function listed({ build, pinned, outdated, lostMs, shortMs }: BuildState): ListedImport {
  const { name, digest, platforms, revision, sizeBytes, copies } = build
  return {
    name,
    digest,
    platforms,
    importedAt: new Date(revision).toISOString(),
    sizeBytes,
    wantedCopies: copies === 'all' ? copies : Number(copies),
    copies: pinned.length,
    nodes: pinned,
    outdated,
    state: lostMs >= 0 ? 'lost' : shortMs >= 0 ? 'short' : outdated.length > 0 ? 'outdated' : 'complete',
  }
}
