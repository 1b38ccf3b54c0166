import { dirname, isAbsolute, join } from 'node:path'
import { type EndpointUrl, parseEndpointUrl, withPath } from '../../base/config/endpoint-url.ts'
import type { HostSettings } from '../../base/config/host-settings.ts'
import type { RegistriesPlan, RegistryEntry } from '../../base/config/registries-file.ts'
import { prefixOf } from '../../base/config/rewrite.ts'
import { isMirror } from '../../base/config/rewritten-names.ts'
import { isMirrored, isShareable } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { canonicalRegistry } from '../../base/core/reference.ts'
import {
  addressOf,
  type Capability,
  type HostEntry,
  hasCredentials,
  hasSettings,
  mergeEntries,
  type RegistryHosts,
} from './host-entry.ts'
import { hostOfFolder, hostsFolder, type PreviousHosts } from './hosts-lookup.ts'
import { registryOnly } from './hosts-read.ts'

/** The URL of this node's mirror, and the paths of a client's PEM files. */
export interface MirrorAccess {
  /** `https://127.0.0.1:6443` */
  readonly url: string
  readonly ca: string
  readonly clientCert: string
  readonly clientKey: string
}

export interface BlockSettings {
  /** Disables the fallback to the registry for entries under `mirrors`. */
  readonly disableDefaultEndpoint: boolean
  /** Disables it for these hosts. `*` stands for those without a directory of their own. */
  readonly blocked?: readonly string[]
}

export const blockSettingsOf = (config: NodeConfig): BlockSettings => ({
  disableDefaultEndpoint: config.disableDefaultRegistryEndpoint,
  blocked: config.blockedRegistries,
})

export interface HostsOptions extends BlockSettings {
  /** Undefined omits the local mirror. */
  readonly mirror: MirrorAccess | undefined
  /** The existing configuration to preserve for a host. Default: only the registry. */
  readonly previous?: (host: string) => PreviousHosts
  /** Whether the entire registry is listed in `private`. */
  readonly isPrivate?: (registry: string) => boolean
  /** Hosts configured in Docker's `certs.d`, which a new `_default` would hide. */
  readonly elsewhere?: readonly string[]
  /** Hosts whose own directory in `certs.d` overrides `_default`. */
  readonly apart?: readonly string[]
}

const mirrorDialTimeout = '1s'
const pullOnly: readonly Capability[] = ['pull', 'resolve']

/**
 * Finds the `configs` entry for a host and port: first an exact match, then another case or Docker Hub alias. Never
 * matches `*`.
 */
export function settingsOf(plan: RegistriesPlan, host: string): HostSettings | undefined {
  const registry = canonicalRegistry(host)
  const hub = ['registry-1.docker.io', 'docker.io']
  const others = Object.keys(plan.hosts).filter(
    (name) => name !== '*' && canonicalRegistry(name) === registry,
  )
  return [...(registry === 'docker.io' ? hub : [host]), ...others]
    .map((name) => plan.hosts[name])
    .find((settings) => settings !== undefined)
}

/**
 * The directory names to generate: the canonical name and every spelling in use. Containerd has no aliases for directories, so
 * `registry-1.docker.io/library/alpine` needs its own. Under `configs`, Docker Hub's aliases name only its endpoint.
 */
function namesOf(plan: RegistriesPlan, registry: string, blocked: readonly string[]): readonly string[] {
  const entry = plan.entries.find((candidate) => candidate.registry === registry)
  const isHub = registry === 'docker.io'
  const names = [...(entry?.names ?? []), ...blocked, ...(isHub ? [] : Object.keys(plan.hosts))]
    .filter((host) => canonicalRegistry(host) === registry)
    .map((host) => (isHub ? host.toLowerCase() : host))
  return [...new Set([registry, ...names])]
}

/**
 * Whether the registry is exempt from `disableDefaultEndpoint`. As in K3s, it is if the identical key appears under
 * both `mirrors` and `configs`. `*` is never exempt.
 */
function keepsDefault(plan: RegistriesPlan, registry: string): boolean {
  const names = plan.entries.find((entry) => entry.registry === registry)?.names ?? [registry]
  return registry !== '*' && names.some((name) => plan.hosts[name] !== undefined)
}

/** Whether Starling's settings ask to disable the default endpoint of a directory's host. */
function isBlockWanted(plan: RegistriesPlan, name: string, options: HostsOptions): boolean {
  const { blocked = [], disableDefaultEndpoint, mirror } = options
  // Each of Docker Hub's names has its own block.
  const isNamedIn = (names: readonly string[]) =>
    names.some((other) => other.toLowerCase() === name.toLowerCase())
  if (isNamedIn(blocked)) return true
  const previous = options.previous?.(name)
  const hasOwnDir = previous !== undefined && previous.from === previous.folder
  if (blocked.includes('*') && isShareable(name) && !hasOwnDir) return true
  const registry = canonicalRegistry(name)
  const isListed = isNamedIn(plan.entries.find((entry) => entry.registry === registry)?.names ?? [])
  const isCovered = mirror !== undefined && plan.mirrors.wildcard && isShareable(registry)
  return disableDefaultEndpoint && !keepsDefault(plan, registry) && (isListed || isCovered)
}

/**
 * Whether K3s or RKE2 has written a `server` for the registry. Their policy can differ between nodes and change later, so Starling's
 * settings block a registry only where they write no file.
 */
function isAllowedByK3s(previous: PreviousHosts | undefined): boolean {
  if (previous?.isFromK3s !== true || previous.from !== previous.folder) return false
  return (
    previous.isFallbackDisabled !== true && (previous.server.url !== undefined || previous.hosts.length > 0)
  )
}

/** The registries that stay available although Starling's settings name them as blocked. */
export function blocksOverriddenByK3s(plan: RegistriesPlan, options: HostsOptions): string[] {
  const named = new Set([...plan.entries.flatMap(({ names }) => names), ...(options.blocked ?? [])])
  return [...named].filter(
    (name) => isBlockWanted(plan, name, options) && isAllowedByK3s(options.previous?.(name)),
  )
}

/** Computes the content of every hosts.toml. Registries that need no configuration are omitted. */
export function desiredHosts(plan: RegistriesPlan, options: HostsOptions): RegistryHosts[] {
  const names = new Set(plan.entries.map(({ registry }) => registry))
  for (const host of Object.keys(plan.hosts)) names.add(host === '*' ? host : canonicalRegistry(host))
  const { blocked = [] } = options
  for (const host of blocked) names.add(canonicalRegistry(host))
  const found = [...names].flatMap((registry) =>
    namesOf(plan, registry, blocked).flatMap((name) => {
      const wanted = wantedOf(plan, name, options)
      return wanted === undefined ? [] : mergeWithPrevious(plan, registry, wanted, name, options)
    }),
  )
  if (!found.some(({ registry }) => registry === '*')) return found
  const written = new Set(found.map(({ folder }) => hostOfFolder(folder)))
  const isShared = options.mirror !== undefined && plan.mirrors.wildcard
  const apart = isShared ? (options.apart ?? []).filter(isShareable) : []
  const hidden = new Set([...(options.elsewhere ?? []), ...apart])
  return [
    ...found,
    ...[...hidden].flatMap((host) => {
      if (host === '*' || written.has(host)) return []
      const registry = canonicalRegistry(host)
      const itself = { url: defaultUrlOf(host) }
      // As in K3s, a registry with its own settings keeps its default endpoint.
      const kept = apart.includes(host) ? { ...options, disableDefaultEndpoint: false } : options
      return [
        mergeWithPrevious(plan, registry, wantedOf(plan, host, kept) ?? { hosts: [], itself }, host, options),
      ]
    }),
  ]
}

/** A file that only repeats a directory's existing configuration, with the `configs` of the hosts that it names. */
export function unchangedHosts(plan: RegistriesPlan, previous: PreviousHosts): RegistryHosts {
  const host = hostOfFolder(previous.folder)
  const wanted = { hosts: [], itself: registryOnly.server }
  const options = { mirror: undefined, disableDefaultEndpoint: false, previous: () => previous }
  return mergeWithPrevious(plan, canonicalRegistry(host), wanted, host, options)
}

/** The hosts that registries.yaml specifies for one registry. */
interface Wanted {
  /** The mirror of this node, then the endpoints. */
  readonly hosts: readonly HostEntry[]
  /** The default endpoint, or undefined if it is disabled. */
  readonly itself: HostEntry | undefined
}

function wantedOf(plan: RegistriesPlan, name: string, options: HostsOptions): Wanted | undefined {
  const registry = canonicalRegistry(name)
  const entryOf = (key: string) => plan.entries.find((candidate) => candidate.registry === key)
  // A directory that exists only for a block must not hide the endpoints of `*`.
  const isNamedAsBlocked = options.blocked?.some((host) => canonicalRegistry(host) === registry) === true
  const entry = entryOf(registry) ?? (isNamedAsBlocked ? entryOf('*') : undefined)
  const disabled = isBlockWanted(plan, name, options) && !isAllowedByK3s(options.previous?.(name))
  const shared =
    options.mirror !== undefined &&
    (registry === '*' ? plan.mirrors.wildcard : isShareable(registry) && isMirrored(plan.mirrors, registry))
  // Containerd treats a file without hosts as no file, so a blocked registry lists the mirror even if it is not shared.
  const needsMirror = shared || (disabled && isNamedAsBlocked)
  const hosts: HostEntry[] = needsMirror && options.mirror !== undefined ? [mirrorEntry(options.mirror)] : []
  const standard = defaultEndpoint(registry)
  let itself = disabled ? undefined : defaultEntry(plan, registry, standard)
  const endpoints = (entry?.endpoints ?? []).filter(
    // A registries.yaml shared with K3s lists the mirror as an endpoint, but the mirror is already first.
    (endpoint) => !shared || !isMirror(endpoint, options.mirror?.url),
  )
  for (const [index, endpoint] of endpoints.entries()) {
    const host = endpointEntry(plan, endpoint, entry)
    const isLast = index + 1 === endpoints.length
    if (isLast && itself !== undefined && endpoint.url === standard?.url) {
      itself = { ...host, capabilities: undefined }
    } else hosts.push(host)
  }
  const isNothing = hosts.length === 0 && (itself === undefined || !hasSettings(itself))
  return isNothing ? undefined : { hosts, itself }
}

/** Merges the wanted hosts with the existing configuration, so that every previous source stays available. */
function mergeWithPrevious(
  plan: RegistriesPlan,
  registry: string,
  { hosts, itself }: Wanted,
  name: string,
  options: HostsOptions,
): RegistryHosts {
  const previous = options.previous?.(name)
  const { hosts: others, server, olderServer, isFallbackDisabled = false } = previous ?? registryOnly
  const asked = new Map(hosts.map((host) => [addressOf(host), host]))
  const add = (host: HostEntry) => {
    const known = asked.get(addressOf(host))
    if (known === undefined) asked.set(addressOf(host), withSettings(plan, host))
    else if (known.url !== options.mirror?.url) asked.set(addressOf(host), mergeEntries(known, host))
  }
  for (const host of others) add(host)
  const standard = { url: defaultUrlOf(name) }
  const fallsBackToRegistry =
    !isFallbackDisabled && (server.url === undefined || addressOf(server) === addressOf(standard))
  if (!fallsBackToRegistry) {
    // The existing file replaces or disables the registry. Keep it only if registries.yaml lists it as an endpoint.
    if (itself?.url !== undefined && itself.url !== standard.url) add(itself)
    add(server)
  }
  const rest = [...asked.values()]
  const direct = [fallsBackToRegistry ? server : undefined, olderServer].filter((host) => host !== undefined)
  let last = direct.length > 0 && itself !== undefined ? direct.reduce(mergeEntries, itself) : rest.pop()
  // Containerd detects whether a localhost registry uses TLS only if `server` is empty.
  if (previous !== undefined && !isFallbackDisabled && !isShareable(registry) && last?.url === standard.url) {
    last = { ...last, url: undefined }
  }
  const all = last === undefined ? rest : [...rest, last]
  const found = {
    registry,
    folder: previous?.folder ?? hostsFolder(name),
    hosts: rest,
    server: last === undefined || isNothing(last) ? undefined : last,
    secret: previous?.secret === true || all.some((host) => hasCredentials(host)),
  }
  return options.isPrivate?.(registry) === true ? withoutMirrorResolve(found, options.mirror) : found
}

/**
 * Removes the mirror's `resolve` capability, so that a pull without credentials fails with the registry's own error.
 */
function withoutMirrorResolve(entry: RegistryHosts, mirror: MirrorAccess | undefined): RegistryHosts {
  const hosts = entry.hosts.map((host) =>
    host.url !== undefined && host.url === mirror?.url ? { ...host, capabilities: ['pull'] as const } : host,
  )
  return { ...entry, hosts }
}

/** Applies the matching `configs` entry to a host from an existing file, which keeps its capabilities. */
function withSettings(plan: RegistriesPlan, host: HostEntry): HostEntry {
  const endpoint = parseEndpointUrl(host.url ?? '')
  const settings = typeof endpoint === 'string' ? undefined : settingsOf(plan, endpoint.host)
  return settings === undefined ? host : mergeEntries({ ...host, ...accessOf(plan, settings) }, host)
}

function mirrorEntry({ url, ca, clientCert, clientKey }: MirrorAccess): HostEntry {
  const client = [clientCert === clientKey ? ([clientCert] as const) : ([clientCert, clientKey] as const)]
  return { url, capabilities: pullOnly, ca: [ca], client, dialTimeout: mirrorDialTimeout }
}

function defaultEndpoint(registry: string): EndpointUrl | undefined {
  const parsed = registry === '*' ? '' : parseEndpointUrl(registry)
  return typeof parsed === 'string' ? undefined : parsed
}

function defaultEntry(plan: RegistriesPlan, registry: string, standard: EndpointUrl | undefined): HostEntry {
  const settings = registry === '*' ? plan.hosts['*'] : settingsOf(plan, registry)
  const access = accessOf(plan, settings)
  // Credentials under `*` would be sent to every registry.
  return registry === '*'
    ? { ...access, headers: undefined, url: undefined }
    : { ...access, url: serverUrl(registry, standard) }
}

/** The default endpoint of a directory's host. */
export function defaultUrlOf(name: string): string {
  const registry = canonicalRegistry(name)
  return serverUrl(registry, defaultEndpoint(registry))
}

/** Omits `/v2`, which containerd appends. */
function serverUrl(registry: string, standard: EndpointUrl | undefined): string {
  return standard?.url.replace(/\/v2$/, '') ?? `https://${registry}`
}

function endpointEntry(
  plan: RegistriesPlan,
  endpoint: EndpointUrl,
  entry: RegistryEntry | undefined,
): HostEntry {
  const rewrites = entry?.rewrites ?? []
  const [only] = rewrites
  const prefix = rewrites.length === 1 && only !== undefined ? prefixOf(only) : undefined
  // Use either the path or the rewrite. With both, the K3s fork would add the prefix twice.
  const used =
    prefix === undefined ? endpoint : withPath(endpoint, `${endpoint.path.replace(/\/$/, '')}/${prefix}`)
  return {
    ...accessOf(plan, settingsOf(plan, endpoint.host)),
    url: used.url,
    capabilities: pullOnly,
    overridePath: used.overridePath,
    rewrites:
      prefix === undefined && rewrites.length > 0
        ? Object.fromEntries(rewrites.map(({ pattern, replacement }) => [pattern, replacement]))
        : undefined,
  }
}

function accessOf(plan: RegistriesPlan, settings: HostSettings | undefined): Partial<HostEntry> {
  const { tls, authorization } = settings ?? {}
  const { caFile, certFile, keyFile } = filesOf(plan, tls)
  return {
    ca: caFile === undefined ? undefined : [caFile],
    client: certFile === undefined ? undefined : [keyFile === undefined ? [certFile] : [certFile, keyFile]],
    skipVerify: tls?.skipVerify ? true : undefined,
    headers: authorization === undefined ? undefined : { Authorization: authorization },
  }
}

/** Resolves TLS paths relative to the directory of registries.yaml. */
export function filesOf(plan: RegistriesPlan, tls: Partial<HostSettings['tls']> = {}) {
  const full = (path: string | undefined) =>
    path === undefined || isAbsolute(path) ? path : join(dirname(plan.file), path)
  return { caFile: full(tls.caFile), certFile: full(tls.certFile), keyFile: full(tls.keyFile) }
}

function isNothing(host: HostEntry): boolean {
  return host.url === undefined && !hasSettings(host)
}
