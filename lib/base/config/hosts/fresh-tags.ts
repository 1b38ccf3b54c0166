import { isEmbeddedMirror } from './embedded-mirror.ts'
import { addressOf, type HostEntry, mergeEntries, type RegistryHosts } from './host-entry.ts'

/** An alias of `/v2` for the mirror's second entry, which needs a distinct URL. */
export const lastPath = '/last'

/** Allows for one retransmitted SYN. Containerd 1.x ignores the setting and waits 30 s. */
const dialTimeout = '3s'

/**
 * Reorders hosts so that the registry resolves tags while peers still serve content: first the mirror without
 * `resolve`, then the upstream hosts, then the mirror again to resolve tags during an outage. The last entry also needs
 * `pull`, or containerd skips it.
 * The order is unchanged if there is no upstream host, or if the registry has no URL (`_default`). The mirror then
 * receives tag requests first, and responds 404 while the registry is reachable.
 */
export function withFreshTags(
  entry: RegistryHosts,
  mirror: { readonly url: string } | undefined,
): RegistryHosts {
  const { hosts, server } = entry
  const own = hosts.find(({ url }) => url !== undefined && url === mirror?.url)
  if (own === undefined || server?.url === undefined || isEmbeddedMirror(server)) return entry
  const others = hosts.filter((host) => host !== own)
  // The registry may already be listed as a host, with its own certificates.
  const itself = others.findIndex((host) => addressOf(host) === addressOf(server))
  const asked =
    itself === -1
      ? [...others, server]
      : others.map((host, index) => (index === itself ? mergeEntries(host, server) : host))
  return {
    ...entry,
    hosts: [{ ...own, capabilities: ['pull'] }, ...asked.map(withDialTimeout)],
    server: { ...own, url: `${own.url}${lastPath}`, capabilities: ['pull', 'resolve'], overridePath: true },
  }
}

function withDialTimeout(host: HostEntry): HostEntry {
  return { ...host, dialTimeout: host.dialTimeout ?? dialTimeout }
}
