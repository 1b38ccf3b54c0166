// Under `resolveTags: current`, hosts.toml lists the mirror again after the registry. A request to that entry shows that containerd
// itself has failed, with its own credentials, DNS and proxy.

import { mirrorOnlyHeader, secondEntryHeader, secondEntryPath } from '../../core/mirror-header.ts'
import { isEmbeddedMirror } from './embedded-mirror.ts'
import type { HostEntry, RegistryHosts } from './host-entry.ts'

/** Containerd ignores these fragments, which keep the keys of one host distinct. */
const fragments = ['#attempt-1', '#attempt-2'] as const
/**
 * Containerd repeats a request after a 503 only at its final host, so the registry is listed twice. The first attempt has the timeout
 * that it would have without Starling. The second one keeps a failed pull within ten seconds of that.
 */
const repeatTimeout = '6s'

const capabilities = ['pull', 'resolve'] as const

const resolvesTags = (host: HostEntry) =>
  host.url === undefined || capabilities.every((name) => host.capabilities?.includes(name) ?? true)

/**
 * Adds the second entry. The file is unchanged if the mirror or all other hosts resolve no tags, or if the registry has no URL.
 * @param defaultUrl the host that an empty `server` stands for. Undefined for `_default`.
 * @param keepsEmptyServer nerdctl and Docker choose its scheme and port. It has every capability, so it costs a third attempt.
 */
export function withSecondEntry(
  file: RegistryHosts,
  mirrorUrl: string,
  defaultUrl: string | undefined,
  keepsEmptyServer = false,
): RegistryHosts {
  const { hosts, server = { url: undefined } } = file
  const own = hosts.find((host) => host.url === mirrorUrl && resolvesTags(host))
  const last = [...hosts, server].findLast(
    (host) => host.url !== mirrorUrl && !isEmbeddedMirror(host) && resolvesTags(host),
  )
  const url = last?.url ?? defaultUrl
  if (own === undefined || last === undefined || url === undefined) return file
  const second = { ...own, url: mirrorUrl + secondEntryPath, overridePath: true }
  const repeat = {
    ...last,
    url: url + fragments[1],
    capabilities,
    dialTimeout: last.dialTimeout ?? repeatTimeout,
  }
  const listing = (first: readonly HostEntry[], ownHeaders = own.headers) => {
    const marked = { ...own, headers: { ...ownHeaders, [secondEntryHeader]: '1' } }
    return [...hosts.map((host) => (host === own ? marked : host)), ...first, repeat]
  }
  if (last !== server) return { ...file, hosts: [...listing([]), second] }
  if ((server.url === undefined && keepsEmptyServer) || hosts.some((host) => host.url === url))
    return { ...file, hosts: [...listing([{ ...server, url: url + fragments[0], capabilities }]), second] }
  // See `withRegistryLogin` for a registry that is named without a port.
  const { [mirrorOnlyHeader]: _, ...withLogin } = own.headers ?? {}
  // Containerd downloads from every host, whatever its capabilities, so the registry cannot stay the `server` for pushes alone.
  // Every version of Starling reads an entry without a fragment as an endpoint, so none takes this file for an air gap.
  const listed = listing([{ ...server, url }], /:\d+$/.test(file.registry) ? own.headers : withLogin)
  return { ...file, hosts: listed, server: second }
}

/** Whether containerd returns to the mirror after it has failed at the registry. */
export function hasSecondEntry(hosts: readonly HostEntry[]): boolean {
  return hosts.some(({ headers }) => headers?.[secondEntryHeader] !== undefined)
}

/** Whether the entry only repeats another host of its file. */
export function isRepeatedHost({ url }: HostEntry): boolean {
  return fragments.some((fragment) => url?.endsWith(fragment))
}
