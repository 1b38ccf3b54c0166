import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { mirrorUrl } from '../../base/config/mirror-url.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { formatEndpoint } from '../../base/core/peer.ts'
import { isBootHost } from './boot-hosts.ts'
import { isEmbeddedMirror } from './embedded-mirror.ts'
import { addressOf, type HostEntry } from './host-entry.ts'
import { foldersOf } from './hosts-lookup.ts'
import { type ConfiguredHosts, readHostsToml, registryOnly } from './hosts-read.ts'
import { isK3sCertsDir } from './k3s-rules.ts'

/**
 * The hosts that containerd tries for a registry, according to the first matching directory (containerd,
 * docs/hosts.md). If its hosts.toml is missing or invalid, containerd contacts only the registry.
 */
export async function readConfiguredHosts(certsDir: string, registry: string): Promise<ConfiguredHosts> {
  return (await findHostsToml(certsDir, registry)) ?? registryOnly
}

/** Reads the hosts.toml of the first matching directory. Returns undefined if it is missing, empty, unreadable or invalid. */
export async function findHostsToml(
  certsDir: string,
  registry: string,
): Promise<(ConfiguredHosts & { readonly dir: string }) | undefined> {
  const folder = await firstFolder(certsDir, registry)
  if (folder === undefined) return undefined
  const file = await readHostsTomlIn(certsDir, folder)
  return file && { ...file, dir: join(certsDir, folder) }
}

/** The directory that containerd uses for a registry: the first candidate that exists. */
export async function firstFolder(certsDir: string, registry: string): Promise<string | undefined> {
  for (const folder of foldersOf(registry))
    if ((await stat(join(certsDir, folder)).catch(() => undefined)) !== undefined) return folder
  return undefined
}

/** Returns undefined if the directory's hosts.toml is missing, empty, unreadable or invalid. */
export async function readHostsTomlIn(
  certsDir: string,
  folder: string,
): Promise<ConfiguredHosts | undefined> {
  const text = await readFile(join(certsDir, folder, 'hosts.toml'), 'utf8').catch(() => '')
  const read = readHostsToml(text, isK3sCertsDir(certsDir))
  return text === '' || 'problem' in read ? undefined : read
}

/**
 * The hosts outside the cluster that take part in a pull. The embedded mirror is not one: it serves any image that a node holds, so
 * its responses prove nothing about access, outages or rates. The same holds for a boot entry.
 */
export function upstreamEntries(config: NodeConfig, { hosts, server }: ConfiguredHosts): HostEntry[] {
  const isOwn = ownMirror(config)
  return [...hosts, server]
    .filter((host) => !isOwn(host) && !isEmbeddedMirror(host) && !isBootHost(host))
    .filter(({ capabilities }) => capabilities?.some((name) => name === 'pull' || name === 'resolve') ?? true)
}

/** The default endpoint that containerd derives from a registry name. */
export function registryUrl(registry: string): string {
  return `https://${registry === 'docker.io' ? 'registry-1.docker.io' : registry}`
}

/** Whether the host has the mirror's origin. The path is ignored. */
export function isMirrorHost({ url }: Pick<HostEntry, 'url'>, mirrorUrl: string): boolean {
  const originOf = (text: string) =>
    URL.parse(addressOf({ url: text }))?.origin.replace('//localhost:', '//127.0.0.1:')
  return url !== undefined && originOf(url) === originOf(mirrorUrl)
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
