// A boot entry leads a new node to the other nodes' mirrors. Starling treats its lines as part of the operator's hosts.toml, and so
// restores them when it stops. However, the entry leads to other Starling nodes, whose responses do not show whether an image is public
// or a registry is down. Starling therefore does not count it as one of the registry's endpoints, and lists it in no generated file.

import { isBootUrl } from '../../base/core/boot-entry.ts'
import { type HostEntry, hasSettings, type RegistryHosts } from './host-entry.ts'
import { type FoundFolder, originalHosts } from './hosts-lookup.ts'

/** The file with the entry's CA and key. Containerd gives no meaning to this extension. */
export const bootKeyName = 'starling-boot.pem'

export const isBootHost = ({ url }: Pick<HostEntry, 'url'>): boolean => url !== undefined && isBootUrl(url)

export const hasBootHost = ({ hosts, server }: Pick<RegistryHosts, 'hosts' | 'server'>): boolean =>
  [...hosts, server].some((host) => host !== undefined && isBootHost(host))

/**
 * Removes the boot entries. A blocked registry has another host as its `server`, so that containerd never reaches the registry itself.
 * If that host is the boot entry, the host before it becomes the `server`, so that the registry stays blocked.
 */
export function withoutBootHosts(file: RegistryHosts): RegistryHosts {
  const hosts = file.hosts.filter((host) => !isBootHost(host))
  const isLast = file.server !== undefined && isBootHost(file.server)
  const server = (isLast && hosts.pop()) || file.server
  return { ...file, hosts, server }
}

/**
 * Whether the directory exists only for a boot entry. Such a directory has no settings that others could inherit, and it must not hide
 * the settings of another directory.
 */
export function isBootOnly(state: FoundFolder): boolean {
  const { hosts, server } = originalHosts(state)
  // K3s writes out the default capabilities.
  const isPlain = server.url === undefined && !hasSettings({ ...server, capabilities: undefined })
  return isPlain && hosts.length > 0 && hosts.every(isBootHost)
}
