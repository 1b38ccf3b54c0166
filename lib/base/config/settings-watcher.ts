import { stat } from 'node:fs/promises'
import { noMirrors } from '../core/cluster.ts'
import type { NodeConfig } from '../core/config.ts'
import type { CredentialSet } from '../core/credentials.ts'
import { describeError, StarlingError } from '../core/errors.ts'
import { type HostsSnapshot, unknownHosts } from '../core/hosts-snapshot.ts'
import type { Logger, Metrics, Service, Subscribable } from '../core/ports.ts'
import type { SettingsSet } from '../core/settings.ts'
import type { Value } from '../core/value.ts'
import { Poll } from '../system/poll.ts'
import { keysByEffect, keysNeedingRestart } from './change-effects.ts'
import { readConfig, readRegistries } from './config-files.ts'
import { emptyRegistries, type RegistriesPlan } from './registries-file.ts'
import { accessSettings, flightRules, outageWarnings, tagRules } from './tag-policy.ts'

/** Changes are applied at this interval, so that files which belong together are usually read together. */
const pollIntervalMs = 2_000

/** The node's current settings: config.yaml, registries.yaml and the values derived from them. */
export interface NodeSettings extends SettingsSet {
  readonly config: NodeConfig
  readonly registries: RegistriesPlan
}

export interface SettingsWatcherOptions {
  readonly config: NodeConfig
  /** The file to watch. If undefined, `config` never changes. */
  readonly configFile?: string | undefined
  /** The content of `configFile` when startup began. A caller of the library may pass a different `config`. */
  readonly savedConfig?: NodeConfig | undefined
  /** Rereads the configuration. The default validates it for no particular role. */
  readonly readConfig?: ((file: string) => Promise<NodeConfig>) | undefined
  /** False while the servers have disabled mirroring, which overrides the files. */
  readonly sharingAllowed?: Subscribable<boolean> | undefined
  /** Reads and checks the trust files of a configuration; undefined: they do not change. */
  readonly loadCredentials?: ((config: NodeConfig) => Promise<CredentialSet>) | undefined
  readonly credentials?: Value<CredentialSet> | undefined
  /** Returns the latest state of containerd's hosts.toml files. */
  readonly hosts?: () => HostsSnapshot
  readonly log: Logger
  readonly metrics: Metrics
}

/** Watches a node's configuration files, and notifies subscribers of each applied change. */
export interface SettingsWatcher extends Service, Subscribable<NodeSettings> {
  /** Why a file is invalid, in one line. The last valid one stays in use. */
  problem(): string | undefined
  /** A line for each setting without an effect, and for each entry of registries.yaml that is ignored. */
  warnings(): readonly string[]
  /** The changed keys that need a restart. */
  pending(): readonly string[]
  /** Reads the files now. Never throws: errors are logged and kept in `problem`. */
  reload(): Promise<void>
  /** Like `reload`, after the environment has gained variables that the start did not wait for. This also applies `node.zone`. */
  reloadVariables(): Promise<void>
}

/** Keys that a running node cannot change. */
const fixedKeys = keysByEffect('next start')

/**
 * Watches the files and checks each change before it applies. Without a registries.yaml nothing is mirrored. `start` throws
 * StarlingError REGISTRIES_INVALID.
 */
export function createSettingsWatcher(options: SettingsWatcherOptions): SettingsWatcher {
  const { configFile, credentials, sharingAllowed, hosts = () => unknownHosts, log, metrics } = options
  let first = options.config
  let hasLateVariables = false
  const listeners = new Set<(settings: NodeSettings) => void>()
  let current = settingsOf(first, emptyRegistries(first.registries), hosts)
  let problem: string | undefined
  let pending: readonly string[] = []
  let seen = ''
  let unsubscribe: (() => void) | undefined
  const poll = new Poll(pollIntervalMs, look, () => (problem === undefined ? files() : undefined))

  function files(): string[] {
    const { config } = current
    const trust = options.loadCredentials === undefined ? [] : Object.values(config.trust)
    return [configFile, config.registries, ...trust].filter((file) => file !== undefined)
  }

  /** Changes whenever the content of a file may have changed. */
  async function fingerprint(): Promise<string> {
    const states = files().map(async (file) => {
      try {
        const found = await stat(file)
        return `${file} ${found.ino} ${found.size} ${found.mtimeMs} ${found.mode}`
      } catch (error) {
        return describeError(error)
      }
    })
    return [...(await Promise.all(states)), `allowed ${sharingAllowed?.current()}`, hasLateVariables].join(
      '\n',
    )
  }

  /**
   * An invalid file changes nothing. YAML files and trust files apply independently, so that a mistake in registries.yaml does not keep
   * a renewed certificate out. Only new paths of trust files wait until the files there are valid.
   */
  async function look(): Promise<void> {
    const now = await fingerprint()
    if (now === seen && (problem === undefined || !(await isValidNow()))) return
    const problems: string[] = []
    const orProblem = (error: unknown) => void problems.push(describeError(error))
    const next = await readSettings().catch(orProblem)
    const trust = await readTrust((next ?? current).config).catch(orProblem)
    // A file changed while it was read: the next poll reads it again.
    if (now !== (await fingerprint())) return
    if (trust && differs(trust, credentials?.current())) credentials?.set(trust)
    const hasPaths = options.loadCredentials === undefined || trust !== undefined
    if (next && (hasPaths || !differs(next.config.trust, current.config.trust))) apply(next)
    // A newer fingerprint could cover a write that was never read.
    seen = now
    problem = problems.length === 0 ? undefined : problems.join('; ')
    metrics.count(problem === undefined ? 'starling_reloads_total' : 'starling_reload_failures_total')
    if (problem !== undefined)
      log.error({ problem }, 'a changed file cannot be used; keeping the last valid one')
  }

  /** The cause of a rejection may lie outside the watched files: in a file that a new path names, or in the clock. */
  async function isValidNow(): Promise<boolean> {
    try {
      const config = await readOwnConfig()
      await readRegistries(config)
      await readTrust(config)
      return true
    } catch {
      return false
    }
  }

  /** Startup can wait for a server indefinitely, and the kubelet can replace the file at any time. */
  async function hasChangedDuringStartup(): Promise<boolean> {
    const saved = await readOwnConfig().catch(() => undefined)
    if (first.revision !== undefined && saved?.revision !== first.revision) return true
    return options.savedConfig !== undefined && differs(saved, options.savedConfig)
  }

  async function readOwnConfig(): Promise<NodeConfig> {
    return configFile === undefined ? first : (options.readConfig ?? readConfig)(configFile)
  }

  async function readSettings(): Promise<Pick<NodeSettings, 'config' | 'registries'>> {
    const config = await readOwnConfig()
    return { config, registries: await readAllowedRegistries(config) }
  }

  async function readAllowedRegistries(config: NodeConfig): Promise<RegistriesPlan> {
    const plan = await readRegistries(config)
    for (const warning of plan.warnings) log.warn({ file: plan.file }, warning.format())
    for (const warning of outageWarnings(config, plan, hosts())) log.warn({ file: configFile }, warning)
    return sharingAllowed?.current() === false ? { ...plan, mirrors: noMirrors } : plan
  }

  async function readTrust(config: NodeConfig): Promise<CredentialSet | undefined> {
    const set = await options.loadCredentials?.({ ...config, node: first.node })
    if (set === undefined || set.peerId === credentials?.current().peerId) return set
    throw new StarlingError(
      'TRUST_FILE_INVALID',
      'the identity key has changed, which would make this a different node',
      {
        hint: 'restart the node, or restore the old key',
        position: { file: config.trust.identity },
      },
    )
  }

  function apply({ config, registries }: Pick<NodeSettings, 'config' | 'registries'>): void {
    const before = current
    pending = keysNeedingRestart(first, config)
    // Keys that need a restart keep their old values, so that all parts agree.
    const fixed = Object.fromEntries(fixedKeys.map((key) => [key, first[key]]))
    current = settingsOf({ ...config, ...fixed }, registries, hosts)
    if (differs(current.mirrors, before.mirrors)) {
      const { names, wildcard } = current.mirrors
      log.info({ file: registries.file, mirrors: names, wildcard }, 'mirrored registries changed')
    }
    if (pending.length > 0) log.warn({ keys: pending }, 'changes of these keys need a restart')
    if (!differs([current.config, registries], [before.config, before.registries])) return
    for (const listener of [...listeners]) listener(current)
  }

  return {
    async start() {
      seen = await fingerprint()
      current = settingsOf(first, await readAllowedRegistries(first), hosts)
      if (await hasChangedDuringStartup()) seen = ''
      unsubscribe = sharingAllowed?.subscribe(() => void poll.now())
      poll.start()
    },
    async stop() {
      unsubscribe?.()
      await poll.stop()
    },
    current: () => current,
    subscribe(listener) {
      listeners.add(listener)
      return () => void listeners.delete(listener)
    },
    problem: () => problem,
    warnings: () => [
      ...outageWarnings(current.config, current.registries, hosts()),
      ...current.registries.warnings.map((warning) => warning.format()),
    ],
    pending: () => pending,
    reload: () => poll.now(),
    async reloadVariables() {
      const { zone } = (await readOwnConfig().catch(() => first)).node
      first = { ...first, node: { ...first.node, zone } }
      hasLateVariables = true
      await poll.now()
    },
  }
}

function settingsOf(
  config: NodeConfig,
  registries: RegistriesPlan,
  hosts: () => HostsSnapshot,
): NodeSettings {
  return {
    config,
    registries,
    mirrors: registries.mirrors,
    tagRules: tagRules(config, registries, hosts),
    access: accessSettings(config, hosts),
    flights: flightRules(config),
  }
}

/** Keys (KeyObject) are left out: the identity never changes, and JSON shows the rest. */
function differs(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) !== JSON.stringify(b)
}
