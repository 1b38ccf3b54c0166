import { setTimeout as delay } from 'node:timers/promises'
import type { NodeConfig } from '../core/config.ts'
import type { StoreChange } from '../core/content-store.ts'
import { StarlingError } from '../core/errors.ts'
import { isObject } from '../core/is-object.ts'
import type { PeerRpc } from '../core/messaging.ts'
import type { AdminActions } from '../core/ops-view.ts'
import { isReachable, memberFeatures } from '../core/peer.ts'
import { formatPlatform } from '../core/platform.ts'
import type { Clock, Logger, Service } from '../core/ports.ts'
import { type Problem, problemsOf } from '../core/problems.ts'
import { someOf } from '../core/some-of.ts'
import type { ListedImport } from '../import/cluster/client.ts'
import { entriesFile, readEntryDirectory } from '../import/cluster/entry-files.ts'
import { ImportReconciler } from '../import/cluster/reconciler.ts'
import { serveSurveys, surveyPeers, textsIn } from '../import/cluster/survey.ts'
import { type Build, type Entry, keyOf, mergeEntries, parseEntryList } from '../import/desired/entries.ts'
import type { BuildState } from '../import/desired/reconcile.ts'
import { hostPlatform } from '../import/platform.ts'
import { Poll } from '../system/poll.ts'
import { every } from '../system/ticker.ts'
import { diskSpaceOf, watchedDisks } from './disk-watch.ts'
import { catalogMark, clusterFacts } from './import-facts.ts'
import type { PeerNetwork } from './peer-network-parts.ts'

const intervalMs = 2000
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
  readonly admin: AdminActions
  readonly reconciler: Pick<ImportReconciler, 'buildOf' | 'entries' | 'storing' | 'progress'>
  problems(): Problem[]
  stored(change: StoreChange): void
  connected(rpc: PeerRpc): void
}

export function createClusterImports(options: ClusterImportsOptions): ClusterImports {
  const { config, dir, network, clock } = options
  const log = options.log.child({ part: 'imports' })
  const platform = formatPlatform(hostPlatform())
  const file = entriesFile(config().dataDir, log)
  const operations = () => import('../import/cluster/apply.ts')
  let recorded = new Set<string>()
  let invalid: readonly string[] = []
  let hasPins = false
  let hasChanged = false
  let watched: PeerNetwork | undefined
  let stopTimer: (() => void) | undefined

  const isRecorded = (entry: Entry) => recorded.has(keyOf(entry))
  const isInUse = () => hasPins || reconciler.entries().length > 0

  async function disk() {
    const content = watchedDisks(config(), network()?.store.source()).find((one) => one.disk === 'content')
    const space = content && (await diskSpaceOf(content))
    return space && { freeBytes: space.freeBytes, sizeBytes: space.sizeBytes }
  }

  function cluster() {
    const current = network()
    return current?.hasInventory() && current.store.status().state === 'connected'
      ? clusterFacts(current)
      : undefined
  }

  /** A corrupt blob looks complete to the store, so pinning it again would succeed without end. */
  async function confirmIntact(build: Build, signal: AbortSignal): Promise<void> {
    for (const untilMs = clock.monotonicMs() + inventoryTimeoutMs; cluster()?.isDamaged(build); ) {
      if (clock.monotonicMs() > untilMs)
        throw new StarlingError('NOT_FOUND', `the copy of ${build.name} is damaged`)
      await delay(50, undefined, { signal })
    }
  }

  const reconciler = new ImportReconciler({
    platform,
    cluster,
    disk,
    clock,
    log,
    announce: (marks) => network()?.catalog.setMarks(marks.map(catalogMark)),
    save: (state) => file.save(() => state),
    list: async () => (await operations()).listLocal(config()),
    async apply(change, signal, onProgress) {
      await (await operations()).applyChange(change, { config: config(), disk, signal, onProgress })
      if (change.type === 'pin') await confirmIntact(change.build, signal)
    },
  })

  async function readDirectory(): Promise<void> {
    if (dir === undefined) return
    const found = await readEntryDirectory(dir)
    recorded = new Set(found.entries.map(keyOf))
    invalid = found.invalid
    await reconciler.declare(found.entries)
  }
  const poll = new Poll(intervalMs, readDirectory, () => textsIn(dir))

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

  /** Every node can read the recorded entries itself. */
  async function describe(names: readonly string[]) {
    const asked = new Set(names)
    return {
      platform,
      disk: await disk(),
      entries: reconciler
        .entries()
        .filter((entry) => (asked.size === 0 ? !isRecorded(entry) : asked.has(entry.name))),
      pinned: reconciler.pins().flatMap(({ name, digest }) => (asked.has(name) ? digest : [])),
    }
  }

  async function survey(names: readonly string[]) {
    const current = network()
    const { name, zone } = current?.membership.self().record ?? config().node
    const peers = (current?.membership.members() ?? []).flatMap(({ self, state, record }) =>
      !self && isReachable(state) && (record.features ?? 0) & memberFeatures.imports ? record : [],
    )
    const others = current === undefined ? [] : await surveyPeers(current.host, peers, names)
    return [{ name, zone, ...(await describe(names)), entries: reconciler.entries() }, ...others]
  }

  async function readyCluster() {
    await reconciler.step()
    const facts = cluster()
    if (facts !== undefined) return facts
    throw new StarlingError('OPS_UNAVAILABLE', `${config().node.name} is not sharing images now`, {
      hint: 'see starling status',
    })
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
      async 'imports-progress'(body) {
        const names = new Set(textsIn(field(body, 'names')))
        await readyCluster()
        return reconciler.progress().filter(({ build }) => names.has(build.name))
      },
      async 'imports-list'() {
        if (network() === undefined && !isInUse()) return { imports: [] }
        const facts = await readyCluster()
        // Only its holders know an import of version 0.6.0.
        const entries = mergeEntries((await survey([])).flatMap((node) => node.entries))
        const imports = reconciler.preview(entries, facts).map(listed)
        return { imports: imports.sort((a, b) => (a.name < b.name ? -1 : 1)) }
      },
    },
    problems: () => [
      ...reconciler.problems(isRecorded),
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
      reconciler.restore((await file.load()) ?? { entries: [], removing: [] })
      await poll.now()
      if (dir !== undefined) poll.start()
      stopTimer = every(intervalMs, tick)
    },
    async stop() {
      stopTimer?.()
      await poll.stop()
      await reconciler.stop()
      await file.settled()
    },
  }
}

function listed({ build, pinned, lostMs, shortMs }: BuildState): ListedImport {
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
    state: lostMs >= 0 ? 'lost' : shortMs >= 0 ? 'short' : 'complete',
  }
}
