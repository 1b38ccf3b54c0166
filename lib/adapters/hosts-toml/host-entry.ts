import type { ClientFiles } from '../../base/config/pem-files.ts'

/**
 * `resolve` maps a tag to a digest, and `pull` fetches by digest. Before 2.2, containerd ignores any file that uses
 * `referrers`.
 */
export type Capability = 'pull' | 'resolve' | 'push' | 'referrers'

/** One host in a hosts.toml (containerd, docs/hosts.md). */
export interface HostEntry {
  /** Undefined means the registry's default endpoint. */
  readonly url: string | undefined
  /** Undefined means all capabilities. */
  readonly capabilities?: readonly Capability[] | undefined
  readonly ca?: readonly string[] | undefined
  readonly client?: readonly ClientFiles[] | undefined
  readonly skipVerify?: boolean | undefined
  readonly overridePath?: boolean | undefined
  readonly headers?: Readonly<Record<string, string | readonly string[]>> | undefined
  readonly rewrites?: Readonly<Record<string, string>> | undefined
  /** Connection timeout as a Go duration. Containerd 1.x ignores it. */
  readonly dialTimeout?: string | undefined
  /** Unrecognized keys from an existing file, preserved for other containerd versions. */
  readonly other?: Readonly<Record<string, unknown>> | undefined
}

/** The content of one hosts.toml. Containerd tries `hosts` in order, then `server`. */
export interface RegistryHosts {
  /** Canonical registry host, or `*` for `_default`. */
  readonly registry: string
  /** The registry's subdirectory of `certs.d`. */
  readonly folder: string
  readonly hosts: readonly HostEntry[]
  readonly server: HostEntry | undefined
  /** The file needs mode 0600: it contains credentials, or the original was not world-readable. */
  readonly secret: boolean
  /** The `k3sHeader` of a file that replaces none of K3s's own. */
  readonly header?: string
  /** The registry whose file this one repeats under another name. */
  readonly copyOf?: string
}

/** Whether the entry has any non-default setting besides its URL. */
export function hasSettings({ url, ...settings }: HostEntry): boolean {
  return Object.values(settings).some((value) => value !== undefined && value !== false && !isEmpty(value))
}

export function usesReferrers({ hosts, server }: RegistryHosts): boolean {
  return [...hosts, server].some((host) => host?.capabilities?.includes('referrers') === true)
}

/**
 * Removes the `referrers` capability, for containerd before 2.2. A host that has no other one is dropped, because an empty list means
 * all capabilities. Such a `server` becomes the registry itself, which containerd uses while it ignores the file.
 */
export function withoutReferrers(entry: RegistryHosts): RegistryHosts {
  const known = (host: HostEntry | undefined): HostEntry[] => {
    const capabilities = host?.capabilities?.filter((capability) => capability !== 'referrers')
    return host === undefined || capabilities?.length === 0 ? [] : [{ ...host, capabilities }]
  }
  return { ...entry, hosts: entry.hosts.flatMap(known), server: known(entry.server)[0] }
}

export function hasCredentials({ headers, url }: HostEntry): boolean {
  return !isEmpty(headers ?? {}) || (url ?? '').includes('@')
}

function isEmpty(value: unknown): boolean {
  return typeof value === 'object' && value !== null && Object.keys(value).length === 0
}

/** The normalized API URL, used to detect different spellings of the same host. */
export function addressOf({ url, overridePath }: Pick<HostEntry, 'url' | 'overridePath'>): string {
  if (url === undefined) return ''
  const parsed = URL.parse(url.startsWith('http') ? url : `https://${url}`)
  if (parsed === null) return url
  const path = parsed.pathname.replace(/\/+$/, '')
  const api = overridePath === true || path.endsWith('/v2') ? path : `${path}/v2`
  return `${parsed.protocol}//${parsed.host}${api}${parsed.search}`
}

/**
 * Merges two entries for the same host. Certificates and capabilities are combined; for other settings, `first` wins.
 */
export function mergeEntries(first: HostEntry, second: HostEntry): HostEntry {
  const specified = Object.fromEntries(
    Object.entries(first).filter(([, value]) => value !== undefined && value !== false && !isEmpty(value)),
  )
  return {
    ...second,
    ...specified,
    url: first.url ?? second.url,
    capabilities: joinedCapabilities(first, second),
    ca: joined(first.ca, second.ca),
    client: joined(first.client, second.client),
    headers: joinedHeaders(first, second),
  }
}

/** Header names ignore case (RFC 9110 §5.1), and containerd would send both spellings. */
function joinedHeaders({ headers: first }: HostEntry, { headers: second }: HostEntry): HostEntry['headers'] {
  if (first === undefined) return second
  const taken = new Set(Object.keys(first).map((name) => name.toLowerCase()))
  const others = Object.entries(second ?? {}).filter(([name]) => !taken.has(name.toLowerCase()))
  return { ...Object.fromEntries(others), ...first }
}

/** Undefined means all capabilities. */
function joinedCapabilities(...[first, second]: readonly [HostEntry, HostEntry]): HostEntry['capabilities'] {
  if (first.capabilities === undefined || second.capabilities === undefined) return undefined
  return joined(first.capabilities, second.capabilities)
}

function joined<T>(first: readonly T[] | undefined, second: readonly T[] | undefined): T[] | undefined {
  const all = new Map([...(first ?? []), ...(second ?? [])].map((value) => [JSON.stringify(value), value]))
  return all.size === 0 ? undefined : [...all.values()]
}

/** Replaces the path of each TLS file. */
export function mapPaths(host: HostEntry, change: (path: string) => string): HostEntry {
  return {
    ...host,
    ca: host.ca?.map(change),
    client: host.client?.map(([cert, key]) =>
      key === undefined ? [change(cert)] : [change(cert), change(key)],
    ),
  }
}
