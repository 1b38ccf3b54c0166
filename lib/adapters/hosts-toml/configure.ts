// Generates containerd's hosts.toml files. The steps are: read `certs.d` (hosts-folder.ts), determine what containerd
// would do without Starling (hosts-lookup.ts), merge that with registries.yaml (wanted-hosts.ts), plan the file
// operations (hosts-plan.ts) and apply them.

import { access, constants } from 'node:fs/promises'
import { mirrorUrl } from '../../base/config/mirror-url.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { resolveTagsOf } from '../../base/config/tag-policy.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { registryUrl } from './configured-hosts.ts'
import { dockerPaths } from './docker-daemon.ts'
import { withFreshTags } from './fresh-tags.ts'
import { hasSettings, type RegistryHosts, usesReferrers, withoutReferrers } from './host-entry.ts'
import { type HostsDisk, nodeHostsDisk } from './hosts-disk.ts'
import { visiblePaths, withoutBadFiles } from './hosts-files.ts'
import {
  applyHosts,
  clearScratch,
  mirrorLinkNames,
  readHosts,
  removeEmptyCertsDir,
  updateLinks,
} from './hosts-folder.ts'
import { separateLinked, withLinkedOriginals } from './hosts-links.ts'
import { effectiveHosts, type FoundFolder, hostOfFolder, originalHosts } from './hosts-lookup.ts'
import { badFileNotes, bypassNotes, type HostsNote, linkNotes } from './hosts-notes.ts'
import {
  type HostsOperation,
  type HostsPlan,
  planCleanup,
  planHosts,
  type RefusedFolder,
} from './hosts-plan.ts'
import type { HostsSupport } from './hosts-support.ts'
import { ownerOf } from './hosts-toml.ts'
import {
  mirrorFilesOf,
  mirrorFilesProblem,
  removeUnusedCopies,
  updateCopies,
  withRelativeCopies,
} from './mirror-files.ts'
import { nerdctlDir, portAliases } from './nerdctl-rules.ts'
import { removeProbeDirs } from './probe-hosts.ts'
import { hostsWarnings } from './registries-limits.ts'
import type { MirrorAccess } from './registry-hosts.ts'
import { hasSecondEntry, withSecondEntry } from './second-entry.ts'
import { wantedHosts } from './wanted-hosts.ts'
import { wildcardCopies } from './wildcard-copies.ts'

export interface ConfigureOptions {
  readonly config: NodeConfig
  readonly registries: RegistriesPlan
  /** Overrides `config.certsDir`. */
  readonly certsDir?: string
  /** Docker's `certs.d`, which is second in the default `config_path` from containerd 2.2. */
  readonly dockerDir?: string
  /** Plans without changing any file. */
  readonly dryRun?: boolean
  /** Omits the local mirror, for use when the node stops. */
  readonly withoutMirror?: boolean
  /** Queries containerd, only if a file depends on its version. Without a result, the files suit every version. */
  readonly askHostsSupport?: () => Promise<HostsSupport | undefined>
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
  /** @throws StarlingError CONFIG_INVALID, DISK_FULL */
  apply(): Promise<void>
}

/**
 * Plans how containerd's `hosts.toml` files have to change to match registries.yaml. Hosts that containerd could ask before stay
 * available.
 * @throws StarlingError CONFIG_INVALID, TRUST_FILE_INVALID, DISK_FULL
 */
export async function planHostsChange(options: ConfigureOptions): Promise<HostsChange> {
  const { registries, disk = nodeHostsDisk, dryRun = false } = options
  const certsDir = options.certsDir ?? options.config.certsDir
  // A node renews the TLS copies only in its configured `certsDir`, so hosts.toml files elsewhere must name the originals.
  const config =
    certsDir === options.config.certsDir ? options.config : { ...options.config, manageHosts: false }
  if (!dryRun) await clearScratch(certsDir, disk)
  const current = withLinkedOriginals(await readHosts(certsDir))
  const sharesNothing = registries.mirrors.names.length === 0 && !registries.mirrors.wildcard
  const mirror = sharesNothing ? undefined : mirrorAccess(config)
  const { desired, notes, needsAliases, previous } = await wantedHosts(
    { ...options, certsDir, mirror },
    current,
  )
  const files = mirrorFilesOf(config)
  const asksMirror = desired.some(({ hosts, server }) =>
    [...hosts, server].some((host) => host?.ca?.includes(files.serverCa) === true),
  )
  const usesCopies = asksMirror && files !== config.trust
  if (asksMirror && options.withoutMirror !== true) await checkTrustFiles(config, usesCopies)
  const isMachinePath = await visiblePaths(certsDir, registries, current)
  // The copies do not exist until `apply`, so they are not checked. The originals have the same path on the host as in a container.
  const isVisible = (path: string) =>
    [files.serverCa, files.clientCert].includes(path) && asksMirror ? !usesCopies : isMachinePath(path)
  const isNew = desired.some(usesReferrers) && (await options.askHostsSupport?.())?.referrers === true
  const usable = isNew ? desired : desired.map(withoutReferrers)
  const { hosts, bad } = await withoutBadFiles(usable, certsDir, isVisible)
  const { files: needed, linked } = separateLinked(hosts.filter(isNeeded), current, previous, mirror?.url)
  const untouched = await withoutBadFiles(
    unmanagedHosts(current, planHosts(needed, current)),
    certsDir,
    isVisible,
  )
  const aliases = needsAliases ? portAliases([...needed, ...untouched.hosts]) : []
  const complete = withSecondEntries([...needed, ...aliases], current, { ...options, config }, mirror)
  const otherDirs = [options.dockerDir ?? dockerPaths.certsDir, nerdctlDir]
  const plan = planHosts(
    usesCopies ? await withRelativeCopies(complete, certsDir, otherDirs) : complete,
    current,
  )
  return {
    result: resultOf(certsDir, plan, current),
    notes: [
      ...notes,
      ...badFileNotes(bad, registries, certsDir, true),
      ...badFileNotes(untouched.bad, registries, certsDir, false),
      ...linkNotes(linked, { ...config, certsDir }),
      ...bypassNotes(desired, current, certsDir),
      ...hostsWarningsOf(config, registries).map((error) => ({ verdict: 'warning', error }) as const),
    ],
    async apply() {
      if (usesCopies) await updateCopies(config, disk)
      await applyHosts(certsDir, plan.operations, disk)
      await updateLinks(certsDir, disk)
      if (!usesCopies) await removeUnusedCopies(certsDir, disk)
    },
  }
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

/** Adds the mirror's second entry under `resolveTags: current` or `fresh`. Only a running node can keep copies of `_default` up to date. */
function withSecondEntries(
  files: readonly RegistryHosts[],
  current: readonly FoundFolder[],
  { config, usedRegistries = [], withoutMirror, withoutWildcardCopies }: ConfigureOptions,
  mirror: MirrorAccess | undefined,
): readonly RegistryHosts[] {
  if (mirror === undefined || withoutMirror === true) return files
  const extend = (file: RegistryHosts) => {
    const mode = resolveTagsOf(config, file.registry)
    const defaultUrl =
      file.registry === '*' || file.isShared ? undefined : registryUrl(hostOfFolder(file.folder))
    if (mode === 'fresh') return withFreshTags(file, mirror.url, defaultUrl)
    return mode === 'current' ? withSecondEntry(file, mirror.url, defaultUrl) : file
  }
  const extended = files.map(extend)
  const isCovered = extended.some(({ registry, hosts }) => registry === '*' && hasSecondEntry(hosts))
  if (config.manageHosts !== true || isCovered || withoutWildcardCopies) return extended
  const copies = wildcardCopies(files, current, usedRegistries, config.certsDir).map(extend)
  return [...extended, ...copies.filter(({ hosts }) => hasSecondEntry(hosts))]
}

/** The host configuration of directories that the plan does not manage. */
function unmanagedHosts(current: readonly FoundFolder[], plan: HostsPlan): RegistryHosts[] {
  const touched = new Set([...plan.operations.map(({ folder }) => folder), ...plan.unchanged])
  return current
    .filter(({ folder, hosts }) => !touched.has(folder) && hosts !== 'unusable')
    .map((state) => ({
      registry: hostOfFolder(state.folder),
      folder: state.folder,
      // A linked directory shows a file that this plan may change.
      ...(state.link === undefined ? effectiveHosts(state) : originalHosts(state)),
      // Only a copy for nerdctl uses this. The original may be protected by its directory.
      secret: true,
    }))
}

/** Does the entry differ from what containerd does without a file? */
function isNeeded({ hosts, server }: RegistryHosts): boolean {
  return hosts.length > 0 || (server !== undefined && hasSettings(server))
}

/**
 * Removes the generated files and restores the originals.
 * @throws StarlingError CONFIG_INVALID, DISK_FULL
 */
export async function cleanupHosts(options: {
  readonly certsDir: string
  readonly dryRun?: boolean
  readonly disk?: HostsDisk
}): Promise<ConfigureResult> {
  const { certsDir, disk = nodeHostsDisk, dryRun = false } = options
  if (!dryRun) await clearScratch(certsDir, disk)
  const current = withLinkedOriginals(await readHosts(certsDir))
  const plan = planCleanup(current)
  if (!dryRun) {
    await applyHosts(certsDir, plan.operations, disk)
    await updateLinks(certsDir, disk)
    await removeProbeDirs(certsDir)
    await removeUnusedCopies(certsDir, disk)
    await removeEmptyCertsDir(certsDir, disk)
  }
  return resultOf(certsDir, plan, current)
}

/** Warnings for settings that some versions of containerd ignore. */
function hostsWarningsOf(config: NodeConfig, registries: RegistriesPlan): StarlingError[] {
  const disableDefaultEndpoint = config.disableDefaultRegistryEndpoint ?? false
  return hostsWarnings(registries, { mirror: mirrorAccess(config), disableDefaultEndpoint })
}

/** How containerd reaches the mirror of this node. @throws StarlingError CONFIG_INVALID */
export function mirrorAccess(config: NodeConfig): MirrorAccess {
  const url = mirrorUrl(config.registry.listen)
  if (url === undefined) {
    throw new StarlingError('CONFIG_INVALID', 'registry.listen has no fixed port to write to hosts.toml', {
      hint: 'set a port other than 0',
    })
  }
  const { serverCa: ca, clientCert, clientKey } = mirrorFilesOf(config)
  return { url, ca, clientCert, clientKey }
}

function resultOf(certsDir: string, plan: HostsPlan, current: readonly FoundFolder[]): ConfigureResult {
  const textOf = new Map(
    current.map(({ folder, hosts }) => [folder, typeof hosts === 'object' ? hosts.text : undefined]),
  )
  const foldersOf = (type: HostsOperation['type']) =>
    plan.operations.filter((operation) => operation.type === type).map((operation) => operation.folder)
  return {
    certsDir,
    written: foldersOf('write'),
    unchanged: plan.unchanged,
    removed: foldersOf('remove'),
    refused: plan.refused,
    changes: plan.operations.map((operation) => ({
      folder: operation.folder,
      before: textOf.get(operation.folder),
      after: operation.type === 'write' ? operation.text : undefined,
    })),
  }
}

/** Whether a generated hosts.toml names TLS files of this node, or their copies, that containerd cannot load. */
export async function hasBrokenMirrorEntry(config: NodeConfig): Promise<boolean> {
  const texts = (await readHosts(config.certsDir)).flatMap(({ hosts }) =>
    typeof hosts === 'object' && ownerOf(hosts.text) === 'ours' ? [hosts.text] : [],
  )
  for (const files of new Set([config.trust, mirrorFilesOf(config)])) {
    const names = [files.clientKey, ...(files === config.trust ? [] : [mirrorLinkNames.client])]
    const isNamed = texts.some((text) => names.some((name) => text.includes(name)))
    if (isNamed && (await mirrorFilesProblem(files)) !== undefined) return true
  }
  return false
}

/** A hosts.toml that names a file which is not there makes every pull of its registry fail. */
async function checkTrustFiles(config: NodeConfig, usesCopies: boolean): Promise<void> {
  const { trust } = config
  if (usesCopies) {
    // Existing copies remain usable while the node restores its data directory.
    const problem = (await mirrorFilesProblem(mirrorFilesOf(config))) && (await mirrorFilesProblem(trust))
    if (problem === undefined) return
    throw new StarlingError('TRUST_FILE_INVALID', `containerd cannot connect to the mirror: ${problem}`, {
      hint: 'a running node generates this file if it can write to its data directory',
    })
  }
  for (const file of [trust.serverCa, trust.clientCert, trust.clientKey]) {
    await access(file, constants.R_OK).catch((error: unknown) => {
      throw new StarlingError(
        'TRUST_FILE_INVALID',
        'cannot read this file, which containerd needs to connect to the mirror',
        {
          hint: 'create it with starling trust init, or correct the trust paths in the configuration',
          position: { file },
          cause: error,
        },
      )
    })
  }
}
