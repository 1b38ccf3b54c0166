// A boot entry leads a new node to the other nodes' mirrors. Its lines belong to the operator's file, so they return when Starling stops.
// It is no endpoint of the operator's, though: its responses prove nothing about access or outages, so no generated file lists it.

import { isBootUrl } from '../../base/core/boot-entry.ts'
import { type HostEntry, hasSettings, type RegistryHosts } from './host-entry.ts'
import { type FoundFolder, originalHosts } from './hosts-lookup.ts'

/** The file with the entry's CA and key. Containerd gives no meaning to this extension. */
export const bootKeyName = 'starling-boot.pem'

export const isBootHost = ({ url }: Pick<HostEntry, 'url'>): boolean => url !== undefined && isBootUrl(url)

export const hasBootHost = ({ hosts, server }: Pick<RegistryHosts, 'hosts' | 'server'>): boolean =>
  [...hosts, server].some((host) => host !== undefined && isBootHost(host))

/** If the entry is the last host of a blocked registry, the host before it takes its place, so that the block stays. */
export function withoutBootHosts(file: RegistryHosts): RegistryHosts {
  const hosts = file.hosts.filter((host) => !isBootHost(host))
  const isLast = file.server !== undefined && isBootHost(file.server)
  const server = (isLast && hosts.pop()) || file.server
  return { ...file, hosts, server }
}

/** Whether the directory exists only for a boot entry. It then has no settings to inherit, and must hide none. */
export function isBootOnly(state: FoundFolder): boolean {
  const { hosts, server } = originalHosts(state)
  // K3s writes out the default capabilities.
  const isPlain = server.url === undefined && !hasSettings({ ...server, capabilities: undefined })
  return isPlain && hosts.length > 0 && hosts.every(isBootHost)
}
