// The files of a boot entry in `certs.d`. See boot-hosts.ts.

import { isShareable } from '../../base/core/cluster.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { isBootHost } from './boot-hosts.ts'
import { addressOf, hasSettings } from './host-entry.ts'
import { readHosts } from './hosts-folder.ts'
import { hostOfFolder, originalHosts } from './hosts-lookup.ts'

/** Talos lists its image cache before the mirrors of its configuration (siderolabs/talos, `RegistrydListenAddress`). */
const talosCacheUrl = 'http://127.0.0.1:3172'

/**
 * The registries whose own directory would take precedence over a boot entry. `*` stands for a `_default` with other settings.
 * @throws StarlingError CONFIG_INVALID
 */
export async function registriesBesideBootEntry(certsDirs: readonly string[]): Promise<string[]> {
  const dirs = (await Promise.all(certsDirs.map((dir) => readHosts(dir))))
    .flat()
    .filter(({ isCreated }) => !isCreated)
    .map((state) => ({ name: hostOfFolder(state.folder), ...originalHosts(state) }))
  // K3s and Talos also write a directory for the entry's own address.
  const addresses = dirs.flatMap(({ hosts }) =>
    hosts.filter(isBootHost).map((host) => new URL(addressOf(host)).host),
  )
  return dirs
    .filter(({ name, hosts, server }) => {
      if (name !== '*') return isRegistryHost(name) && isShareable(name) && !addresses.includes(name)
      if (hosts.some(isBootHost)) return false
      const isCacheOnly = hosts.length === 1 && hosts[0]?.url === talosCacheUrl
      return !isCacheOnly || server.url !== undefined || hasSettings(server)
    })
    .map(({ name }) => name)
}
