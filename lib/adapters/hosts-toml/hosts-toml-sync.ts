import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { type CheckResult, mirrorBypassed, warning } from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { describeError, StarlingError } from '../../base/core/errors.ts'
import { type HostsSnapshot, unknownHosts } from '../../base/core/hosts-snapshot.ts'
import type { Clock, Logger, Metrics, Service } from '../../base/core/ports.ts'
import type { Problem } from '../../base/core/problems.ts'
import { systemClock } from '../../base/system/clock.ts'
import { Poll } from '../../base/system/poll.ts'
import { CompetingWrites } from './competing-writes.ts'
import {
  type ConfigureOptions,
  cleanupHosts,
  configureHosts,
  type HostsChange,
  nodeIdOf,
  planHostsChange,
} from './configure.ts'
import { dockerPaths, isReadByDocker } from './docker-daemon.ts'
import { missingMirrorEntries, refusedPulls, wildcardGaps } from './hosts-coverage.ts'
import { lostEditNotes } from './hosts-notes.ts'
import { readHostsSnapshot } from './hosts-snapshot.ts'
import type { HostsSupport } from './hosts-support.ts'
import { hasBrokenMirrorEntry } from './mirror-access.ts'
import { SharedDirectory } from './shared-directory.ts'
import { removeDefaultCopies } from './stopped-hosts.ts'

/** Limits how long the mirror is missing after K3s or RKE2 regenerates `certs.d`. */
const pollIntervalMs = 2_000

/** The settings that hosts.toml files are made from. */
export interface WantedHosts {
  readonly config: NodeConfig
  readonly registries: RegistriesPlan
}

/** Updates containerd's `hosts.toml` files while the node runs, if `manageHosts` is on; otherwise it only checks them. */
export interface HostsTomlSync extends Service {
  /** Updates the files now, and keeps them that way. Never throws. */
  write(wanted: WantedHosts): Promise<void>
  /** Why the files cannot be updated or used, in one line. */
  problem(): string | undefined
  /** Reports discarded edits, and files that another program keeps replacing. */
  writeWarnings(): Problem[]
  /** Reports registries for which containerd does not use this node. */
  bypassWarning(): CheckResult | undefined
  /** The state of the files after the last update or check. */
  snapshot(): HostsSnapshot
}

export interface HostsTomlSyncOptions {
  readonly log: Logger
  readonly metrics: Metrics
  readonly clock?: Clock
  /** See `ConfigureOptions.usedRegistries`. */
  readonly usedRegistries?: () => readonly string[]
  /** See `ConfigureOptions.askHostsSupport`. */
  readonly askHostsSupport?: (config: NodeConfig) => Promise<HostsSupport | undefined>
}

export function createHostsTomlSync({ log, metrics, ...options }: HostsTomlSyncOptions): HostsTomlSync {
  let wanted: WantedHosts | undefined
  let problem: string | undefined
  let bypassWarning: CheckResult | undefined
  let snapshot = unknownHosts
  let isDockerHost = false
  let usedRegistries: readonly string[] = []
  let keptDir: string | undefined
  let support: Promise<HostsSupport | undefined> | undefined
  let lastSupport: HostsSupport | undefined
  const { clock = systemClock } = options
  const shared = new SharedDirectory()
  const writes = new CompetingWrites()
  const poll = new Poll(pollIntervalMs, keep, () => {
    if (wanted === undefined) return []
    const { manageHosts, certsDir, trust } = wanted.config
    // A failed update is retried even if no file has changed, because its cause may be elsewhere, such as a full disk.
    if (manageHosts && (problem !== undefined || hasNewRegistry())) return undefined
    const named = Object.values(wanted.registries.hosts).flatMap(({ tls }) => [
      tls.caFile,
      tls.certFile,
      tls.keyFile,
    ])
    return [
      certsDir,
      ...(isDockerHost ? Object.values(dockerPaths) : [dockerPaths.certsDir]),
      trust.serverCa,
      trust.clientCert,
      trust.clientKey,
      ...named.filter((file) => file !== undefined),
    ]
  })

  const hasNewRegistry = () => options.usedRegistries?.().some((name) => !usedRegistries.includes(name))

  const askHostsSupport = async () => {
    support ??= wanted && options.askHostsSupport?.(wanted.config)
    // A restart of containerd must not change the files.
    lastSupport = (await support) ?? lastSupport
    return lastSupport
  }

  async function keep(): Promise<void> {
    if (wanted === undefined) return
    const { config, registries } = wanted
    support = undefined
    isDockerHost = await isReadByDocker(config.certsDir)
    if (config.manageHosts) await update(config, registries)
    else problem = (await refusedPulls(config.certsDir, registries))?.reason
    snapshot = await readHostsSnapshot(config)
    bypassWarning = await checkMirrorBypass(config, registries).catch(() => undefined)
  }

  async function checkMirrorBypass(
    config: NodeConfig,
    registries: RegistriesPlan,
  ): Promise<CheckResult | undefined> {
    const missing = config.manageHosts ? undefined : await missingMirrorEntries(config, registries)
    const apart = missing === undefined ? await wildcardGaps(config, registries) : undefined
    return missing ?? (apart === undefined ? undefined : warning('HOSTS_INCOMPLETE', apart, mirrorBypassed))
  }

  async function update(config: NodeConfig, registries: RegistriesPlan): Promise<void> {
    await attempt(async () => {
      if (keptDir !== undefined && keptDir !== config.certsDir) await cleanupHosts({ certsDir: keptDir })
      keptDir = config.certsDir
      usedRegistries = options.usedRegistries?.() ?? []
      const change = await planOrWithdraw({ config, registries, usedRegistries, askHostsSupport })
      const { result, notes, otherNodes, current } = change
      const { conflict, yields } = shared.observe(nodeIdOf(config), otherNodes, clock.monotonicMs())
      const { certsDir, written, unchanged, removed, refused } = result
      writes.observe(certsDir, current, registries, clock.monotonicMs())
      if (!yields) {
        await change.apply()
        shared.updated(clock.monotonicMs())
        writes.updated([...written, ...unchanged])
      }
      if (conflict !== undefined)
        return `the node ${conflict} also manages ${certsDir}, so only one of the two mirrors is used; give each node its own certsDir`
      if (written.length > 0 || removed.length > 0) {
        metrics.count('starling_hosts_rewrites_total')
        log.info({ certsDir, written, removed }, "updated containerd's hosts.toml files")
        for (const { error } of lostEditNotes(current, certsDir))
          log.warn({ problem: error.format() }, 'discarded an edit in hosts.toml')
      }
      const [first] = refused
      if (first !== undefined) return `${certsDir}/${first.folder}: ${first.reason}; ${first.hint}`
      return notes.find(({ verdict }) => verdict === 'wrong')?.error.format()
    })
  }

  /** Runs `act` and records the problem that it returns or throws. A repeated problem is logged once. */
  async function attempt(act: () => Promise<string | undefined>): Promise<void> {
    const before = problem
    problem = await act().catch(describeError)
    if (problem !== undefined && problem !== before) log.warn({ problem }, 'cannot update hosts.toml')
  }

  return {
    write(next) {
      wanted = next
      return poll.now()
    },
    async start() {
      poll.start()
    },
    async stop() {
      await poll.stop()
      if (wanted?.config.manageHosts !== true) return
      const { config, registries } = wanted
      await attempt(async () => {
        if (!config.removeHostsAtStop)
          return void (await removeDefaultCopies({ config, registries, askHostsSupport }))
        await configureHosts({ config, registries, withoutMirror: true, askHostsSupport })
        log.info({ certsDir: config.certsDir }, 'removed the mirror from hosts.toml')
        return undefined
      })
    },
    snapshot: () => snapshot,
    problem: () => problem,
    writeWarnings: () => (wanted?.config.manageHosts ? writes.problems(clock.monotonicMs()) : []),
    bypassWarning: () => bypassWarning,
  }
}

/** Without usable TLS material, the mirror is removed before the error is thrown. The operator's changes then still apply. */
async function planOrWithdraw(options: ConfigureOptions): Promise<HostsChange> {
  try {
    return await planHostsChange(options)
  } catch (error) {
    const lacksTls = error instanceof StarlingError && error.code === 'TRUST_FILE_INVALID'
    if (lacksTls || (await hasBrokenMirrorEntry(options.config)))
      await configureHosts({ ...options, withoutMirror: true })
    throw error
  }
}
