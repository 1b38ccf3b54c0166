import { parse, TomlError } from 'smol-toml'
import type { ClientFiles } from '../../base/config/pem-files.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { Capability, HostEntry } from './host-entry.ts'
import { k3sHeader } from './k3s-rules.ts'
import { isRepeatedHost } from './second-entry.ts'

/** The parsed configuration of one directory. Containerd tries `hosts` in order, then `server`. */
export interface ConfiguredHosts {
  readonly hosts: readonly HostEntry[]
  /** An undefined URL means the registry's default endpoint. */
  readonly server: HostEntry
  /** An older containerd (hosts-support.ts) ignores a file without a `host` table, and uses this entry instead. */
  readonly olderServer?: HostEntry | undefined
  /** The file has no `server` key and the K3s fork reads it: `server` is then its last host, and there is no fallback to the registry. */
  readonly isFallbackDisabled?: boolean
}

/** Why containerd ignores a file. */
export interface InvalidHosts {
  readonly problem: string
  readonly line?: number
  readonly column?: number
}

/** The key of a generated file's TLS material, which containerd ignores. It comes first, beyond the reach of an edit of a range of lines. */
export const tlsKey = 'starling-tls'
/** The last table of such a file, which containerd ignores too. It keeps appended lines out of the mirror's entry. */
export const endTable = 'starling'

/** Containerd's behaviour without any configuration. */
export const registryOnly: ConfiguredHosts = { hosts: [], server: { url: undefined } }

type ParsedTable = Readonly<Record<string, unknown>>

const capabilityNames: readonly string[] = ['pull', 'resolve', 'push', 'referrers'] satisfies Capability[]

class InvalidHostsError extends Error {}

/** The syntax of Go's time.ParseDuration. Containerd 2.x ignores a file with an invalid duration. */
const goDuration = /^[+-]?(?:0|(?:(?:\d+(?:\.\d*)?|\.\d+)(?:ns|[uµμ]s|ms|s|m|h))+)$/

/**
 * Parses a hosts.toml as containerd does (containerd, docs/hosts.md). Containerd ignores a file that has any error; the result then
 * gives the reason. The rules of the K3s fork apply if `isK3s` is set, or if K3s or RKE2 generated the file. Starling's repetitions of a host
 * are omitted.
 */
export function readHostsToml(text: string, isK3s = false): ConfiguredHosts | InvalidHosts {
  try {
    const table: ParsedTable = parse(text.replace(/^\ufeff/, ''))
    const { server, host, [tlsKey]: _tls, [endTable]: _end, ...settings } = table
    if (server !== undefined && typeof server !== 'string')
      throw new InvalidHostsError('server is not a string')
    const hosts = Object.entries(tableOf(host ?? {}, 'host'))
      .map(([url, value]) => entryOf(url, tableOf(value, 'a host')))
      .filter((entry) => !isRepeatedHost(entry))
    const last = hosts.at(-1)
    if (server === undefined && last !== undefined && (isK3s || k3sHeader(text) !== '')) {
      return { hosts: hosts.slice(0, -1), server: last, isFallbackDisabled: true }
    }
    return {
      hosts,
      server: entryOf(server === '' ? undefined : server, settings),
      olderServer: host === undefined ? { url: undefined } : undefined,
    }
  } catch (error) {
    if (error instanceof InvalidHostsError) return { problem: error.message }
    if (!(error instanceof TomlError)) throw error
    return { problem: 'the TOML syntax is invalid', line: error.line, column: error.column }
  }
}

/** Whether containerd loads a file of this name in a directory without hosts.toml. It loads a `.key` only with its `.cert`. */
export const isCertificateName = (name: string) => /\.ce?rt$/.test(name)

/** Interprets Docker-style certificate file names, as containerd does in a directory without hosts.toml. */
export function readCertificates(names: readonly string[]): ConfiguredHosts {
  const sorted = names.toSorted()
  const ca = sorted.filter((name) => name.endsWith('.crt'))
  const client = sorted
    .filter((name) => name.endsWith('.cert'))
    .map((cert): ClientFiles => {
      const key = cert.replace(/cert$/, 'key')
      return names.includes(key) ? [cert, key] : [cert]
    })
  if (ca.length === 0 && client.length === 0) return registryOnly
  const files = { ca: ca.length === 0 ? undefined : ca, client: client.length === 0 ? undefined : client }
  return { hosts: [], server: { url: undefined, ...files } }
}

function entryOf(url: string | undefined, table: ParsedTable): HostEntry {
  const { capabilities, ca, client, skip_verify, override_path, header, rewrite, dial_timeout, ...other } =
    table
  if (url !== undefined && URL.parse(url.startsWith('http') ? url : `https://${url}`) === null) {
    throw new InvalidHostsError('a host or server is not a URL')
  }
  return {
    url,
    capabilities: capabilitiesOf(capabilities),
    ca: ca === undefined ? undefined : typeof ca === 'string' ? [ca] : stringsOf(ca, 'ca'),
    client: clientOf(client),
    skipVerify: booleanOf(skip_verify, 'skip_verify'),
    overridePath: booleanOf(override_path, 'override_path'),
    headers: header === undefined ? undefined : headersOf(header),
    rewrites: rewrite === undefined ? undefined : (tableOf(rewrite, 'rewrite') as Record<string, string>),
    dialTimeout: typeof dial_timeout === 'string' && goDuration.test(dial_timeout) ? dial_timeout : undefined,
    other: Object.keys(other).length === 0 ? undefined : other,
  }
}

function capabilitiesOf(value: unknown): Capability[] | undefined {
  if (value === undefined) return undefined
  const names = stringsOf(value, 'capabilities').map((name) => name.toLowerCase())
  const unknownName = names.find((name) => !capabilityNames.includes(name))
  if (unknownName !== undefined)
    throw new InvalidHostsError(`${JSON.stringify(unknownName)} is not a capability`)
  return names.length === 0 ? undefined : (names as Capability[])
}

function clientOf(value: unknown): ClientFiles[] | undefined {
  if (value === undefined) return undefined
  if (typeof value === 'string') return [[value]]
  if (!Array.isArray(value)) throw new InvalidHostsError('client is not a string or an array')
  return value.map((files: unknown): ClientFiles => {
    if (typeof files === 'string') return [files]
    const [cert, key, ...more] = stringsOf(files, 'client')
    if (cert === undefined || key === undefined || more.length > 0) {
      throw new InvalidHostsError('an entry of client is not a [certificate, key] pair')
    }
    return [cert, key]
  })
}

function headersOf(value: unknown): Record<string, string | readonly string[]> {
  return Object.fromEntries(
    Object.entries(tableOf(value, 'header')).map(([name, content]) => [
      name,
      typeof content === 'string' ? content : stringsOf(content, `the header ${name}`),
    ]),
  )
}

function tableOf(value: unknown, what: string): ParsedTable {
  if (isObject(value)) return value
  throw new InvalidHostsError(`${what} is not a table`)
}

function stringsOf(value: unknown, what: string): string[] {
  if (Array.isArray(value) && value.every((item) => typeof item === 'string')) return value
  throw new InvalidHostsError(`${what} is not an array of strings`)
}

function booleanOf(value: unknown, what: string): boolean | undefined {
  if (value === undefined || typeof value === 'boolean') return value
  throw new InvalidHostsError(`${what} is not a boolean`)
}
