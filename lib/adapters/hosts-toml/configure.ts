// Generates containerd's hosts.toml files. The steps are: read `certs.d` (hosts-folder.ts), recover the operator's files
// (hosts-originals.ts), merge them with registries.yaml (wanted-hosts.ts), plan the changes (hosts-plan.ts) and apply them (hosts-apply.ts).

import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { resolveTagsOf } from '../../base/config/tag-policy.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { hasBootHost, withoutBootHosts } from './boot-hosts.ts'
import { registryUrl } from './configured-hosts.ts'
import { hasSettings, type RegistryHosts, usesReferrers, withoutReferrers } from './host-entry.ts'
import { applyHosts } from './hosts-apply.ts'
import { diskError, type HostsDisk, nodeHostsDisk } from './hosts-disk.ts'
import { filesDirOf, visiblePaths, withoutBadFiles } from './hosts-files.ts'
import { readHosts } from './hosts-folder.ts'
import { separateLinked } from './hosts-links.ts'
import { type FoundFolder, hostOfFolder, originalHosts } from './hosts-lookup.ts'
import { badFileNotes, bypassNotes, fallbackNotes, type HostsNote, lostEditNotes } from './hosts-notes.ts'
import { tlsOf } from './hosts-pem.ts'
import { type HostsOperation, type HostsPlan, planHosts, type RefusedFolder } from './hosts-plan.ts'
import { removeEmptyCertsDir } from './hosts-scratch.ts'
import { prepareHosts, tidyHosts } from './hosts-tidy.ts'
import { fileName, recordOf } from './hosts-toml.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { loopbackTls } from './loopback-tls.ts'
import { checkMirrorFiles, mirrorAccess } from './mirror-access.ts'
import { embedded, withOwnFile } from './mirror-files.ts'
import { portAliases } from './nerdctl-rules.ts'
import { removeProbeDirs } from './probe-hosts.ts'
import { hostsWarnings } from './registries-limits.ts'
import type { MirrorAccess } from './registry-hosts.ts'
import { hasSecondEntry, withSecondEntry } from './second-entry.ts'
import { type WantedOptions, wantedHosts } from './wanted-hosts.ts'
import { wildcardCopies } from './wildcard-copies.ts'

/** The number of plans for a directory that keeps changing. A node's next poll continues. */
const maxPlans = 3

export interface ConfigureOptions extends Omit<WantedOptions, 'certsDir' | 'mirror'> {
  /** Overrides `config.certsDir`. */
  readonly certsDir?: string
  /** Plans without changing any file. */
  readonly dryRun?: boolean
  /** The registries that the cluster uses, the most important first. See wildcard-copies.ts. */
  readonly usedRegistries?: readonly string[] | undefined
  /** Omits the copies of `_default`, also the existing ones. */
  readonly withoutWildcardCopies?: boolean
  /** Replaces the file system in fault-injection tests. */
  readonly disk?: HostsDisk
}

/** Subdirectories of `certsDir`, grouped by outcome. */
export interface ConfigureResult {
  readonly certsDir: string
  readonly written: readonly string[]
  readonly unchanged: readonly string[]
  readonly removed: readonly string[]
  readonly refused: readonly RefusedFolder[]
  /** The old and new text of each changed file. Undefined means that the file does not exist. */
  readonly changes: readonly {
    readonly folder: string
    readonly before: string | undefined
    readonly after: string | undefined
  }[]
}

/** A planned change, with warnings for the user. */
export interface HostsChange {
  readonly result: ConfigureResult
  readonly notes: readonly HostsNote[]
  readonly operations: readonly HostsOperation[]
  /** The directories before the change. */
  readonly current: readonly FoundFolder[]
  /** Other nodes that have generated files in the directory. See `nodeIdOf`. */
  readonly otherNodes: readonly string[]
  /**
   * Changes every directory that it can.
   * @throws StarlingError CONFIG_INVALID, DISK_FULL for the first one that it cannot
   */
  apply(): Promise<void>
}

/** Distinguishes the nodes that share a `certs.d`, which can have the same name or the same data directory. */
export const nodeIdOf = ({ node, dataDir }: NodeConfig) => `${node.name} (${dataDir})`

/**
 * Plans how containerd's `hosts.toml` files have to change to match registries.yaml. Hosts that containerd could ask before stay
 * available.
 * @throws StarlingError CONFIG_INVALID, TRUST_FILE_INVALID, DISK_FULL
 */
export async function planHostsChange(options: ConfigureOptions, plansLeft = maxPlans): Promise<HostsChange> {
  const { registries, disk = nodeHostsDisk, dryRun = false } = options
  const certsDir = options.certsDir ?? options.config.certsDir
  // A node maintains only its configured `certsDir`.
  const config =
    certsDir === options.config.certsDir ? options.config : { ...options.config, manageHosts: false }
  const earlyErrors = dryRun ? [] : await prepareHosts(certsDir, disk)
  const current = await readHosts(certsDir)
  const sharesNothing = registries.mirrors.names.length === 0 && !registries.mirrors.wildcard
  const tlsFiles = config.manageHosts ? embedded : config.trust
  const mirror = sharesNothing ? undefined : mirrorAccess(config, tlsFiles)
  const { files, notes, previous, asksMirror } = await completeHosts(
    { ...options, config, certsDir },
    mirror,
    current,
  )

  const node = nodeIdOf(config)
  const written = current.flatMap(({ hosts, isReplaced }) =>
    isReplaced && typeof hosts === 'object'
      ? { node: recordOf(hosts.text)?.node, tls: tlsOf(hosts.text) }
      : [],
  )
  if (asksMirror && tlsFiles !== embedded && !options.withoutMirror) await checkMirrorFiles(config)
  const existing = written.flatMap((file) => (file.node === node && file.tls) || [])
  const tls =
    asksMirror && tlsFiles === embedded
      ? // Removing the mirror must always be possible.
        await loopbackTls(config.trust, existing).catch((error) =>
          options.withoutMirror ? undefined : Promise.reject(error),
        )
      : undefined
  const named = files.map((file) => withOwnFile(file, tls && fileName))
  const plan = planHosts(named, current, { previous, mirrorUrl: mirror?.url, tls, node })
  return {
    result: resultOf(certsDir, plan),
    notes,
    operations: plan.operations,
    current,
    otherNodes: [...new Set(written.flatMap((file) => (file.node !== node && file.node) || []))],
    async apply() {
      const { errors, isOutdated } = await applyHosts(certsDir, plan.operations, disk)
      if (isOutdated && plansLeft > 1) return (await planHostsChange(options, plansLeft - 1)).apply()
      throwFirst([...errors, ...earlyErrors, ...(await tidyHosts(certsDir, disk))])
    },
  }
}

/** The content of every file that must be generated. */
async function completeHosts(
  options: ConfigureOptions & { readonly certsDir: string },
  mirror: MirrorAccess | undefined,
  current: readonly FoundFolder[],
) {
  const { config, registries, certsDir } = options
  const { desired, notes, needsAliases, previous } = await wantedHosts({ ...options, mirror }, current)
  const isMachinePath = await visiblePaths(certsDir, registries, current)
  // Embedded material does not exist until `apply`. Trust files have the same path on the host as in a container.
  const isVisible = (path: string) =>
    [mirror?.ca, mirror?.clientCert].includes(path)
      ? mirror?.ca === config.trust.serverCa
      : isMachinePath(path)
  const isNew = desired.some(usesReferrers) && (await options.askHostsSupport?.())?.referrers === true
  const supported = isNew ? desired : desired.map(withoutReferrers)
  const unsafe = await filesWithoutFallback(supported, options)
  const usable = supported.filter((file) => !unsafe.includes(file))
  const dirOf = (folder: string) => filesDirOf(certsDir, folder, current)
  const { hosts, bad } = await withoutBadFiles(usable, dirOf, isVisible)
  const needed = separateLinked(hosts.filter(isNeeded), current, registries, previous)
  const untouched = await withoutBadFiles(unmanagedHosts(current, needed), dirOf, isVisible)
  const aliases = needsAliases ? portAliases([...needed, ...untouched.hosts.map(withoutBootHosts)]) : []
  // A boot entry is also turned off in a directory that does not get the mirror.
  const bootOff = options.withoutMirror ? [] : untouched.hosts.filter(hasBootHost).map(withoutBootHosts)
  return {
    files: withSecondEntries([...needed, ...aliases, ...bootOff], current, options, mirror),
    previous,
    asksMirror: desired.some(({ hosts, server }) =>
      [...hosts, server].some((host) => mirror !== undefined && host?.ca?.includes(mirror.ca) === true),
    ),
    notes: [
      ...notes,
      ...badFileNotes(bad, registries, certsDir, true),
      ...badFileNotes(untouched.bad, registries, certsDir, false),
      ...fallbackNotes(unsafe, certsDir),
      ...lostEditNotes(current, certsDir),
      ...bypassNotes(desired, current, certsDir),
      ...hostsWarningsOf(config, registries).map((error) => ({ verdict: 'warning', error }) as const),
    ],
  }
}

/** The files that leave the registry to an empty `server`, if this node's containerd ignores that. */
async function filesWithoutFallback(
  files: readonly RegistryHosts[],
  { certsDir, askHostsSupport }: ConfigureOptions & { readonly certsDir: string },
): Promise<RegistryHosts[]> {
  const unnamed = files.filter(({ hosts, server }) => hosts.length > 0 && server?.url === undefined)
  if (unnamed.length === 0 || !isK3sCertsDir(certsDir)) return []
  return (await askHostsSupport?.())?.ignoresEmptyServer ? unnamed : []
}

function throwFirst([first, ...others]: readonly StarlingError[]): void {
  if (first === undefined) return
  const count = new Set(others.map(({ position }) => position?.file)).difference(
    new Set([first.position?.file]),
  ).size
  if (count === 0) throw first
  const { code, message, hint, position } = first
  throw new StarlingError(code, `${message}, and ${count} more`, { hint, position, cause: first })
}

/**
 * Plans and applies the change. Each file is replaced atomically, so containerd never reads a partial file, even after
 * a crash.
 * @throws StarlingError CONFIG_INVALID, TRUST_FILE_INVALID, DISK_FULL
 */
export async function configureHosts(options: ConfigureOptions): Promise<ConfigureResult> {
  const change = await planHostsChange(options)
  if (options.dryRun !== true) await change.apply()
  return change.result
}

/** Adds the mirror's second entry under `resolveTags: current`. Only a running node can keep copies of `_default` up to date. */
function withSecondEntries(
  files: readonly RegistryHosts[],
  current: readonly FoundFolder[],
  { config, usedRegistries = [], withoutMirror, withoutWildcardCopies }: ConfigureOptions,
  mirror: MirrorAccess | undefined,
): readonly RegistryHosts[] {
  if (mirror === undefined || withoutMirror === true) return files
  const extend = (file: RegistryHosts) => {
    const mode = resolveTagsOf(config, file.registry)
    const defaultUrl = file.registry === '*' ? undefined : registryUrl(hostOfFolder(file.folder))
    return mode === 'current' ? withSecondEntry(file, mirror.url, defaultUrl) : file
  }
  const extended = files.map(extend)
  const isCovered = extended.some(({ registry, hosts }) => registry === '*' && hasSecondEntry(hosts))
  if (!config.manageHosts || isCovered || withoutWildcardCopies) return extended
  const copies = wildcardCopies(files, current, usedRegistries, config.certsDir).map(extend)
  return [...extended, ...copies.filter(({ hosts }) => hasSecondEntry(hosts))]
}

/** The host configuration of the operator's directories that get no generated file. */
function unmanagedHosts(
  current: readonly FoundFolder[],
  generated: readonly RegistryHosts[],
): RegistryHosts[] {
  return current
    .filter(
      ({ folder, hosts, isCreated }) =>
        hosts !== 'unusable' && !isCreated && !generated.some((file) => file.folder === folder),
    )
    .map((state) => ({
      registry: hostOfFolder(state.folder),
      folder: state.folder,
      ...originalHosts(state),
      // Only a copy for nerdctl uses this. The original may be protected by its directory.
      secret: true,
    }))
}

/** Does the entry differ from what containerd does without a file? */
function isNeeded({ hosts, server }: RegistryHosts): boolean {
  return hosts.length > 0 || (server !== undefined && hasSettings(server))
}

/**
 * Removes Starling's part of every file. The operator's edits stay.
 * @throws StarlingError CONFIG_INVALID, DISK_FULL for the first directory that it cannot clean
 */
export async function cleanupHosts(
  options: { readonly certsDir: string; readonly dryRun?: boolean; readonly disk?: HostsDisk },
  plansLeft = maxPlans,
): Promise<ConfigureResult> {
  const { certsDir, disk = nodeHostsDisk, dryRun = false } = options
  const earlyErrors = dryRun ? [] : await prepareHosts(certsDir, disk)
  const plan = planHosts([], await readHosts(certsDir))
  if (dryRun) return resultOf(certsDir, plan)
  const { errors, isOutdated } = await applyHosts(certsDir, plan.operations, disk)
  if (isOutdated && plansLeft > 1) await cleanupHosts(options, plansLeft - 1)
  else {
    await removeProbeDirs(certsDir)
    throwFirst([...errors, ...earlyErrors, ...(await tidyHosts(certsDir, disk))])
    await removeEmptyCertsDir(certsDir, disk).catch((error: unknown) =>
      Promise.reject(diskError(error, certsDir)),
    )
  }
  return resultOf(certsDir, plan)
}

/** Warnings for settings that some versions of containerd ignore. */
function hostsWarningsOf(config: NodeConfig, registries: RegistriesPlan): StarlingError[] {
  const disableDefaultEndpoint = config.disableDefaultRegistryEndpoint
  return hostsWarnings(registries, { mirror: mirrorAccess(config), disableDefaultEndpoint })
}

function resultOf(certsDir: string, { operations, unchanged, refused }: HostsPlan): ConfigureResult {
  const foldersOf = (type: HostsOperation['type']) =>
    operations.filter((operation) => operation.type === type).map((operation) => operation.folder)
  return {
    certsDir,
    written: foldersOf('write'),
    unchanged,
    removed: foldersOf('remove'),
    refused,
    changes: operations.map((operation) => ({
      folder: operation.folder,
      before: typeof operation.state?.hosts === 'object' ? operation.state.hosts.text : undefined,
      after: operation.type === 'write' ? operation.file.text : operation.state.original?.text,
    })),
  }
}
