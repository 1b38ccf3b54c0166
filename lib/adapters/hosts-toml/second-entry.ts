// Under `resolveTags: current`, hosts.toml lists the mirror again after the registry. A request to that entry shows that containerd
// itself has failed, with its own credentials, DNS and proxy.
//
// `server` never changes, so the entries before the mirror are copies. Containerd repeats a failed request only at its final host. Pushes
// and logins use that host too, and ctr, nerdctl and Docker choose its scheme and port if it is empty.

import { secondEntryHeader, secondEntryPath } from '../../base/core/mirror-header.ts'
import { isEmbeddedMirror } from './embedded-mirror.ts'
import type { HostEntry, RegistryHosts } from './host-entry.ts'

/** Containerd ignores these fragments, which keep the keys of one host distinct. */
const fragments = ['#attempt-1', '#attempt-2'] as const
/**
 * One 503 is no outage, so two attempts precede the mirror. The first has the timeout that it would have without Starling, and this one
 * limits the delay that the second adds.
 */
const repeatTimeout = '6s'

const capabilities = ['pull', 'resolve'] as const

const resolvesTags = (host: HostEntry) =>
  host.url === undefined || capabilities.every((name) => host.capabilities?.includes(name) ?? true)

/** A copy of a host that serves only pulls. */
function attemptAt(host: HostEntry, url: string, index: 0 | 1): HostEntry {
  return { ...host, url: url + fragments[index], capabilities }
}

/**
 * Adds the second entry. The file is unchanged if the mirror or all other hosts resolve no tags, or if the registry has no URL.
 * @param defaultUrl the host that an empty `server` stands for. Undefined for `_default`.
 */
export function withSecondEntry(
  file: RegistryHosts,
  mirrorUrl: string,
  defaultUrl: string | undefined,
): RegistryHosts {
  const { hosts, server = { url: undefined } } = file
  const own = hosts.find((host) => host.url === mirrorUrl && resolvesTags(host))
  const last = [...hosts, server].findLast(
    (host) => host.url !== mirrorUrl && !isEmbeddedMirror(host) && resolvesTags(host),
  )
  const url = last?.url ?? defaultUrl
  if (own === undefined || last === undefined || url === undefined) return file
  const marked = { ...own, headers: { ...own.headers, [secondEntryHeader]: '1' } }
  return {
    ...file,
    hosts: [
      ...hosts.map((host) => (host === own ? marked : host)),
      ...(last === server ? [attemptAt(last, url, 0)] : []),
      { ...attemptAt(last, url, 1), dialTimeout: last.dialTimeout ?? repeatTimeout },
      { ...own, url: mirrorUrl + secondEntryPath, overridePath: true },
    ],
  }
}

/** Whether containerd returns to the mirror after it has failed at the registry. */
export function hasSecondEntry(hosts: readonly HostEntry[]): boolean {
  return hosts.some(({ headers }) => headers?.[secondEntryHeader] !== undefined)
}

/** Whether the entry only repeats another host of its file. */
export function isRepeatedHost({ url }: HostEntry): boolean {
  return fragments.some((fragment) => url?.endsWith(fragment))
}
