import { join } from 'node:path'
import { readRegistries } from '../../base/config/config-files.ts'
import { mirrorUrl } from '../../base/config/mirror-url.ts'
import { rancherFiles, wildcardGapWarning } from '../../base/config/rancher-registries.ts'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { advice } from '../../base/core/advice.ts'
import { type CheckResult, mirrorBypassed, warning, wrong } from '../../base/core/check-line.ts'
import { isMirrored, isShareable } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import { ownMirror, readConfiguredHosts } from './configured-hosts.ts'
import { isReadByDocker, readDockerSettings } from './docker-daemon.ts'
import { visiblePaths, withoutBadFiles } from './hosts-files.ts'
import { readHosts } from './hosts-folder.ts'
import { effectiveHosts, type FoundFolder, hostOfFolder, isDirectory } from './hosts-lookup.ts'
import { ownerOf } from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'

export interface RefusedPulls {
  /** The cause and the fix, in one line. */
  readonly reason: string
  /** Starling does not manage the file, so `starling configure` would not repair it. */
  readonly isForeign: boolean
}

/**
 * Finds a hosts.toml that breaks pulls, through an unusable TLS file or a missing fallback. Undefined if there is none,
 * or if `certsDir` is unreadable.
 */
export async function refusedPulls(
  certsDir: string,
  registries: RegistriesPlan,
): Promise<RefusedPulls | undefined> {
  const found = await readHosts(certsDir).catch(() => [])
  const hosts = found
    .filter(({ hosts }) => hosts !== 'unusable')
    .map((state) => ({
      registry: hostOfFolder(state.folder),
      folder: state.folder,
      ...effectiveHosts(state),
      secret: false,
    }))
  const { bad } = await withoutBadFiles(
    hosts,
    (folder) => join(certsDir, folder),
    await visiblePaths(certsDir, registries, found),
  )
  const [first] = bad
  if (first === undefined) return missingFallback(certsDir, found)
  const { registry, folder, problem } = first
  const state = found.find((one) => one.folder === folder)
  const owner = typeof state?.hosts === 'object' ? ownerOf(state.hosts.text) : 'foreign'
  const { mirrors } = registries
  const isWritten = registry === '*' ? mirrors.wildcard : isMirrored(mirrors, registry)
  const isForeign = owner === 'foreign' && !isWritten
  const remedy = isForeign ? 'restore the file, or correct its path' : advice.configure()
  const others = new Set(bad.map((one) => one.registry)).size - 1
  const which = registry === '*' ? 'registries that use _default' : registry
  const more = others > 0 ? ` and ${others} more` : ''
  const reason = `${join(certsDir, folder, 'hosts.toml')}: ${problem}, so all pulls from ${which}${more} fail; ${remedy}`
  return { reason, isForeign }
}

/** Finds a generated file without `server`, in a directory that the K3s fork reads. */
function missingFallback(certsDir: string, found: readonly FoundFolder[]): RefusedPulls | undefined {
  for (const state of found) {
    const owner = typeof state.hosts === 'object' ? ownerOf(state.hosts.text) : 'foreign'
    const isK3s = state.isK3s === true || k3sHeader(state.original?.text ?? '') !== ''
    if (owner === 'foreign' || effectiveHosts({ ...state, isK3s }).isFallbackDisabled !== true) continue
    const file = join(certsDir, state.folder, 'hosts.toml')
    const reason = `${file} has no server key, so K3s and RKE2 never fall back to the registry and pulls of new images fail; ${advice.configure()}`
    return { reason, isForeign: false }
  }
  return undefined
}

/** Describes the registries that bypass the `"*"` mirror because their own directory overrides `_default`, if any. */
export async function wildcardGaps(
  config: NodeConfig,
  { mirrors }: RegistriesPlan,
): Promise<string | undefined> {
  if (!mirrors.wildcard) return undefined
  for (const file of rancherFiles) {
    const theirs = await readRegistries({ registries: file }).catch(() => undefined)
    const apart = theirs && wildcardGapWarning(theirs, mirrorUrl(config.registry.listen))
    if (apart !== undefined) return apart
  }
  const found = await readHosts(config.certsDir).catch(() => [])
  const isOwn = ownMirror(config)
  const others = found.filter(isDirectory).filter((state) => {
    const { hosts, server } = effectiveHosts(state)
    const isAlias = state.folder.endsWith(':443') && state.isCreated
    return !isAlias && ![...hosts, server].some(isOwn)
  })
  const names = others.map(({ folder }) => hostOfFolder(folder))
  const isHere = found.some(({ folder }) => hostOfFolder(folder) === '*') && !names.includes('*')
  const apart = names.filter((host) => isRegistryHost(host) && isShareable(host))
  if (!isHere || apart.length === 0) return undefined
  return `"*" does not apply to ${someOf(apart, 3)}: their directories in ${config.certsDir} do not list this mirror; ${advice.configure()}`
}

/** Limits the file reads per check. A sample is enough to detect missing configuration. */
const maxCheckedRegistries = 100

/**
 * Reports mirrored registries whose hosts.toml does not list this node. Skipped with `plainListen`, which implies that
 * containerd is configured by other means.
 */
export async function missingMirrorEntries(
  config: NodeConfig,
  registries: RegistriesPlan,
): Promise<CheckResult | undefined> {
  const { certsDir, registry, store } = config
  if (store.type !== 'containerd' || registry.plainListen !== undefined) return undefined
  const isOwn = ownMirror(config)
  const { names, wildcard } = registries.mirrors
  // With an insecure range, `starling configure` omits `_default` and reports that itself.
  const hasRange = (await isReadByDocker(certsDir)) && (await readDockerSettings()).insecureRanges.length > 0
  const all = [...names, ...(wildcard ? [hasRange ? 'docker.io' : '*'] : [])].slice(0, maxCheckedRegistries)
  const bypassing: string[] = []
  for (const name of all) {
    const { hosts, server } = await readConfiguredHosts(certsDir, name)
    if (![...hosts, server].some(isOwn)) bypassing.push(name === '*' ? 'all other registries' : name)
  }
  if (bypassing.length === 0) return undefined
  const detail = `no hosts.toml in ${certsDir} lists this mirror for ${someOf(bypassing, 3)}; ${advice.configure()}`
  return bypassing.length === all.length
    ? wrong('HOSTS_OUTDATED', detail, mirrorBypassed)
    : warning('HOSTS_INCOMPLETE', detail, mirrorBypassed)
}
