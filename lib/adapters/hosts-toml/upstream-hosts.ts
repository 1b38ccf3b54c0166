import { readdir, readFile } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import type { RegistriesPlan } from '../../base/config/registries-file.ts'
import { rewriterOf } from '../../base/config/rewritten-names.ts'
import { resolveTagsOf } from '../../base/config/tag-policy.ts'
import { advice } from '../../base/core/advice.ts'
import { isMirrored } from '../../base/core/cluster.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { fieldsOf } from '../../base/core/is-object.ts'
import { someOf } from '../../base/core/some-of.ts'
import type { UpstreamHost } from '../../base/core/upstream-host.ts'
import { findHostsToml, registryUrl, upstreamEntries } from './configured-hosts.ts'
import { addressOf, type HostEntry, hasCredentials } from './host-entry.ts'
import { mirrorAccess } from './mirror-access.ts'
import { blockSettingsOf, desiredHosts, settingsOf } from './registry-hosts.ts'
import { parseToml } from './toml-overlay.ts'

const maxConfigFiles = 64

/**
 * The hosts that containerd tries for a registry, in order and without the cluster's mirrors. They come from its hosts.toml. If Starling
 * cannot read one, containerd is configured elsewhere and may have replaced the registry, so only explicit endpoints count.
 * @returns undefined if the hosts are unknown
 */
export async function upstreamHosts(
  config: NodeConfig,
  plan: RegistriesPlan,
  registry: string,
): Promise<UpstreamHost[] | undefined> {
  const file = await findHostsToml(config.certsDir, registry)
  const entries = file === undefined ? declaredHosts(config, plan, registry) : upstreamEntries(config, file)
  const usable = entries.filter((entry) => entry.capabilities?.includes('pull') !== false)
  // An empty list opens the registry's images to every pod, so only a file without any upstream host may cause it.
  if (usable.length === 0 && (file === undefined || entries.length > 0)) return undefined
  const authenticated = await hostsWithCriCredentials(config.certsDir)
  return usable.map((entry) => {
    const url = addressOf({ ...entry, url: entry.url ?? registryUrl(registry) })
    const { host = '', protocol, port } = URL.parse(url) ?? {}
    const isItself = host === registry || host === URL.parse(registryUrl(registry))?.host
    const hasTlsSettings = (entry.ca ?? entry.client ?? entry.skipVerify) !== undefined
    const rewrites = Object.entries(entry.rewrites ?? {})
    return {
      url,
      ca: entry.ca?.map((path) => resolve(file?.dir ?? '', path)),
      skipVerify: entry.skipVerify,
      triesTlsFirst:
        protocol === 'http:' && hasTlsSettings && (port !== '' || !/:80(?:\/|$)/.test(entry.url ?? '')),
      namespace: isItself ? undefined : registry,
      rewrite: rewriterOf(rewrites.map(([pattern, replacement]) => ({ pattern, replacement }))),
      isPullOnly: entry.capabilities?.includes('resolve') === false,
      ...(Boolean(entry.client?.length) && { hasClientCertificate: true as const }),
      hasCredentials:
        hasCredentials(entry) ||
        settingsOf(plan, host)?.authorization !== undefined ||
        authenticated.includes(host),
    }
  })
}

/** Explains the effect of unknown hosts, and the fix. Returns undefined if no setting depends on requests to these registries. */
export function unknownHostsProblem(
  { config, registries: plan }: { readonly config: NodeConfig; readonly registries: RegistriesPlan },
  registries: readonly string[],
): string | undefined {
  const isAuto = config.access.mode !== 'list'
  const affected = registries.filter(
    (registry) =>
      isMirrored(plan.mirrors, registry) && (isAuto || resolveTagsOf(config, registry) === 'current'),
  )
  if (affected.length === 0) return undefined
  const effect = isAuto ? 'treats their images as private' : 'cannot resolve their tags in an outage'
  return `${config.certsDir} has no readable hosts.toml for ${someOf(affected)}, so Starling ${effect}; ${advice.configure()}, or list the registry and its mirrors as endpoint under ${advice.key('mirrors')}`
}

/** The endpoints in registries.yaml. The default endpoint counts only if it is listed. */
function declaredHosts(config: NodeConfig, plan: RegistriesPlan, registry: string): HostEntry[] {
  const own = <T extends { readonly registry: string }>(list: readonly T[]) =>
    list.find((entry) => entry.registry === registry) ?? list.find((entry) => entry.registry === '*')
  const desired = own(desiredHosts(plan, { mirror: mirrorAccess(config), ...blockSettingsOf(config) }))
  const all = upstreamEntries(config, {
    hosts: desired?.hosts ?? [],
    server: desired?.server ?? { url: undefined },
  })
  const standard = addressOf({ url: registryUrl(registry) })
  const isListed = own(plan.entries)?.endpoints.some((endpoint) => addressOf(endpoint) === standard) === true
  return all.filter((host) => host.url !== undefined && (isListed || addressOf(host) !== standard))
}

/**
 * The hosts with `registry.configs.*.auth` in containerd's files next to `certs.d`. Their names differ: K3s and RKE2 write credentials to
 * config.toml, Talos to cri.toml, and k0s has drop-ins.
 */
async function hostsWithCriCredentials(certsDir: string): Promise<string[]> {
  const dir = dirname(certsDir)
  const names = (await readdir(dir).catch(() => [])).filter((name) => name.endsWith('.toml'))
  const files = names.sort().slice(0, maxConfigFiles)
  return (await Promise.all(files.map((name) => hostsWithCredentialsIn(join(dir, name))))).flat()
}

async function hostsWithCredentialsIn(file: string): Promise<string[]> {
  const { plugins } = parseToml(await readFile(file, 'utf8').catch(() => '')) ?? {}
  return Object.values(fieldsOf(plugins))
    .flatMap((plugin) => Object.entries(fieldsOf(fieldsOf(fieldsOf(plugin).registry).configs)))
    .flatMap(([host, settings]) => (fieldsOf(settings).auth === undefined ? [] : [host]))
}
