/** Nerdctl reads containerd's `certs.d` by default, but interprets it differently (containerd/nerdctl, `dockerconfigresolver`). */

import { isDeepStrictEqual } from 'node:util'
import { mirrorOnlyHeader } from '../../base/core/mirror-header.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { registryUrl } from './configured-hosts.ts'
import type { HostEntry, RegistryHosts } from './host-entry.ts'
import { hostOfFolder, type PreviousHosts, rebasePaths } from './hosts-lookup.ts'
import { hostsContent } from './hosts-toml.ts'

/**
 * Keeps `nerdctl login` and `--insecure-registry` working. Both need an empty `server`, because nerdctl then chooses its port and scheme.
 * A login succeeds at the first host that responds to `/v2/`, so a header makes the mirror decline. It is omitted if the file names the
 * registry without a port, because nerdctl would then reject valid credentials.
 */
export function withRegistryLogin(
  file: RegistryHosts,
  previous: PreviousHosts,
  mirrorUrl: string | undefined,
): RegistryHosts {
  const { server = { url: undefined } } = file
  // An empty `server` has every capability.
  const isDefault = server.url === registryUrl(file.registry) && server.capabilities === undefined
  const url = isDefault && previous.server.url === undefined ? undefined : server.url
  const isNamedWithPort =
    /:\d+$/.test(file.registry) &&
    [...file.hosts, server].some((host) => host.url?.split('/')[2] === file.registry)
  if ((url !== undefined && !isNamedWithPort) || !file.hosts.some((host) => host.url === mirrorUrl))
    return file
  const mark = (host: HostEntry) =>
    host.url === mirrorUrl ? { ...host, headers: { [mirrorOnlyHeader]: '1' } } : host
  return { ...file, hosts: file.hosts.map(mark), server: { ...server, url } }
}

/**
 * Nerdctl searches `HOST:443`, `_default` and only then `HOST`, except for Docker Hub. Returns a copy under the first name for each
 * directory that a generated `_default` would hide.
 * @param files the content of every directory
 */
export function portAliases(files: readonly RegistryHosts[]): RegistryHosts[] {
  const byHost = new Map(files.map((file) => [hostOfFolder(file.folder), file]))
  const wildcard = byHost.get('*')
  if (wildcard === undefined) return []
  return [...byHost].flatMap(([host, file]) => {
    const folder = `${host}:443`
    if (host === 'docker.io' || !isRegistryHost(folder) || byHost.has(folder)) return []
    if (isDeepStrictEqual(hostsContent(file), hostsContent(wildcard))) return []
    return [
      {
        ...rebasePaths(`../${host}`, { ...file, server: file.server ?? { url: undefined } }),
        folder,
        copyOf: host,
      },
    ]
  })
}
