// A registry is blocked if containerd never contacts its default endpoint. K3s and RKE2 block one by omitting `server` from its
// hosts.toml, but write no file for a registry without endpoints. The embedded mirror counts as an endpoint, so turning it off can end
// a block (k3s-io/k3s, `getHostConfigs`).

import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { advice } from '../../base/core/advice.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { isBootHost, isBootOnly } from './boot-hosts.ts'
import { isEmbeddedMirror } from './embedded-mirror.ts'
import { addressOf, type RegistryHosts } from './host-entry.ts'
import { byFolder, effectiveHosts, type FoundFolder, hostOfFolder, previousHosts } from './hosts-lookup.ts'
import type { ConfiguredHosts } from './hosts-read.ts'
import { type BlockSettings, defaultUrlOf, desiredHosts } from './registry-hosts.ts'

/** The hosts.toml of one registry, without Starling's own changes. */
export interface RegistryFile {
  /** A host, or `*`. */
  readonly name: string
  readonly hasEmbeddedMirror: boolean
  /** It lists a host other than the embedded mirror and a boot entry. */
  readonly hasEndpoint: boolean
  /** Its default endpoint is disabled. */
  readonly isBlocked: boolean
}

export function registryFileOf(
  name: string,
  { hosts, server, isFallbackDisabled }: ConfiguredHosts,
): RegistryFile {
  const all = [...hosts, server]
  return {
    name,
    hasEmbeddedMirror: all.some(isEmbeddedMirror),
    hasEndpoint: !all.every((host) => isEmbeddedMirror(host) || isBootHost(host)),
    isBlocked: isFallbackDisabled === true,
  }
}

/** Describes each directory of `certs.d` that Starling has not created. */
export function registryFilesOf(dirs: readonly FoundFolder[]): RegistryFile[] {
  const found = byFolder(dirs)
  return dirs
    .filter((dir) => dir.hosts !== 'unusable' && !dir.isCreated && !isBootOnly(dir))
    .map(({ folder }) => hostOfFolder(folder))
    .map((name) => registryFileOf(name, previousHosts(name, found)))
}

/** Whether containerd can contact the registry itself, as its default endpoint or as a listed one. */
function reachesRegistry(name: string, { hosts, server }: Pick<RegistryHosts, 'hosts' | 'server'>): boolean {
  if (server?.url === undefined) return true
  const itself = addressOf({ url: defaultUrlOf(name) })
  return name !== '*' && [...hosts, server].some((host) => addressOf(host) === itself)
}

/** The registries that Starling's settings block on a node without other hosts.toml files, sorted. */
export function blockedBySettings(
  plan: RegistriesPlan,
  settings: BlockSettings,
  names?: readonly string[],
): string[] {
  const mirror = { url: 'https://starling.invalid', ca: '', clientCert: '', clientKey: '' }
  const sharesNothing = plan.mirrors.names.length === 0 && !plan.mirrors.wildcard
  const written = desiredHosts(plan, { ...settings, mirror: sharesNothing ? undefined : mirror })
  const files = new Map(written.map((file) => [hostOfFolder(file.folder), file]))
  return (names ?? [...files.keys()])
    .filter((name) => {
      const file = files.get(name) ?? files.get('*')
      return file !== undefined && !reachesRegistry(name, file)
    })
    .sort()
}

/** The registries that containerd could contact again if the embedded mirror were turned off, sorted. */
export function blocksLostWithEmbeddedMirror(
  files: readonly RegistryFile[],
  plan: RegistriesPlan,
  settings: BlockSettings,
): string[] {
  // A registry that loses its directory then uses `_default`.
  if (files.some(({ name, isBlocked, hasEndpoint }) => name === '*' && isBlocked && hasEndpoint)) return []
  const lost = files.filter(({ isBlocked, hasEndpoint }) => isBlocked && !hasEndpoint).map(({ name }) => name)
  const kept = blockedBySettings(plan, settings, lost)
  return lost.filter((name) => !kept.includes(name)).sort()
}

/**
 * Describes the blocks that depend on the embedded mirror, with the command that keeps them.
 * @param blocked the complete new value of `blockedRegistries`
 */
export function lostBlocksProblem(lost: readonly string[], blocked: readonly string[]): string | undefined {
  if (lost.length === 0) return undefined
  const fix = advice.set({ blockedRegistries: [...new Set(blocked)].sort() })
  return `turning off the embedded mirror would unblock the default endpoint of ${namesText(lost)}; to keep the block, first ${fix}`
}

/** The registries that containerd could contact without Starling's files, but cannot with them, sorted. */
export function blockedOnlyByStarling(dirs: readonly FoundFolder[]): string[] {
  const found = byFolder(dirs)
  const names = dirs.flatMap((dir) => {
    const name = hostOfFolder(dir.folder)
    const isBlocked = !reachesRegistry(name, effectiveHosts(dir))
    return isBlocked && reachesRegistry(name, previousHosts(name, found)) ? name : []
  })
  return [...new Set(names)].sort()
}

/** Describes the result of `blockedOnlyByStarling`, with the way to end those blocks. */
export function ownBlocksProblem(
  names: readonly string[],
  { disableDefaultRegistryEndpoint, blockedRegistries }: NodeConfig,
): string | undefined {
  if (names.length === 0) return undefined
  const keys = [
    ...(disableDefaultRegistryEndpoint ? ['disable-default-registry-endpoint'] : []),
    ...(blockedRegistries.length > 0 ? ['blockedRegistries'] : []),
  ]
  const problem = `only Starling blocks the default endpoint of ${namesText(names)}; the files of K3s or RKE2 allow it`
  if (keys.length === 0) return `${problem}; ${advice.configure()}`
  const fix = advice.set(Object.fromEntries(keys.map((key) => [key, null])))
  return `${problem}; if that is not intended, ${fix}`
}

const namesText = (names: readonly string[]) =>
  names.map((name) => (name === '*' ? 'all other registries' : name)).join(', ')
