import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { NodeConfig } from '../../core/config.ts'
import { formatEndpoint } from '../../core/peer.ts'
import type { RegistriesPlan } from '../registries-file.ts'
import { rewriterOf } from '../rewritten-names.ts'
import { mirrorAccess } from './configure.ts'
import { addressOf, type HostEntry } from './host-entry.ts'
import { foldersOf } from './hosts-lookup.ts'
import { type AskedHosts, readHostsToml, registryOnly } from './hosts-read.ts'
import { mirrorUrl } from './hosts-toml.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { desiredHosts } from './registry-hosts.ts'

/**
 * The hosts that containerd tries for a registry, according to the first matching directory (containerd,
 * docs/hosts.md). If its hosts.toml is missing or invalid, containerd contacts only the registry.
 */
export async function readAskedHosts(certsDir: string, registry: string): Promise<AskedHosts> {
  for (const folder of foldersOf(registry)) {
    const isThere = await stat(join(certsDir, folder)).catch(() => undefined)
    if (isThere === undefined) continue
    const text = await readFile(join(certsDir, folder, 'hosts.toml'), 'utf8').catch(() => '')
    const read = readHostsToml(text, isK3sCertsDir(certsDir))
    return 'problem' in read ? registryOnly : read
  }
  return registryOnly
}

/** The default endpoint that containerd derives from a registry name. */
export function registryUrl(registry: string): string {
  return `https://${registry === 'docker.io' ? 'registry-1.docker.io' : registry}`
}

/** Whether the host has the mirror's origin. The path is ignored. */
export function isMirrorHost({ url }: Pick<HostEntry, 'url'>, mirrorUrl: string): boolean {
  return url !== undefined && URL.parse(url)?.origin === URL.parse(mirrorUrl)?.origin
}

/** Returns a predicate that matches this node's TLS and plain HTTP listeners. */
export function ownMirror({ registry }: NodeConfig): (host: Pick<HostEntry, 'url'>) => boolean {
  const { listen, plainListen } = registry
  const tls = mirrorUrl(listen)
  const own = [
    ...(tls === undefined ? [] : [tls]),
    ...(plainListen === undefined ? [] : [`http://${formatEndpoint(plainListen)}`]),
  ]
  return (host) => own.some((url) => isMirrorHost(host, url))
}

/** A host from which containerd pulls, with everything that shapes its requests. */
export interface UpstreamHost extends HostEntry {
  /** The root of its API. */
  readonly url: string
  /** The `ns` query parameter, which containerd sends to every host except the registry itself. */
  readonly namespace: string | undefined
  readonly rewrite: (repository: string) => string
}

/** The distinct URLs of `tagHosts`. */
export async function tagSources(
  config: NodeConfig,
  plan: RegistriesPlan,
  registry: string,
): Promise<string[]> {
  return [...new Set((await tagHosts(config, plan, registry)).map(({ url }) => url))]
}

/**
 * The upstream hosts at which containerd can resolve a tag, with their API URLs. If no visible hosts.toml lists the
 * mirror, the hosts are derived from registries.yaml.
 */
export async function tagHosts(
  config: NodeConfig,
  plan: RegistriesPlan,
  registry: string,
): Promise<UpstreamHost[]> {
  const mirror = mirrorAccess(config)
  const options = { mirror, disableDefaultEndpoint: config.disableDefaultRegistryEndpoint ?? false }
  const isMirror = ownMirror(config)
  const read = await readAskedHosts(config.certsDir, registry)
  let all = [...read.hosts, read.server]
  if (!all.some(isMirror)) {
    const desired = desiredHosts(plan, options)
    const own =
      desired.find((entry) => entry.registry === registry) ?? desired.find((entry) => entry.registry === '*')
    all = [...(own?.hosts ?? []), own?.server ?? { url: undefined }]
  }
  return all
    .filter((host) => !isMirror(host) && host.capabilities?.includes('resolve') !== false)
    .map((host) => {
      const url = addressOf({ ...host, url: host.url ?? registryUrl(registry) })
      const isItself = [registry, URL.parse(registryUrl(registry))?.host].includes(URL.parse(url)?.host)
      const rewrites = Object.entries(host.rewrites ?? {})
      const rewrite = rewriterOf(rewrites.map(([pattern, replacement]) => ({ pattern, replacement })))
      return { ...host, url, namespace: isItself ? undefined : registry, rewrite }
    })
}
