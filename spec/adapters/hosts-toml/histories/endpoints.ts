// What containerd does with a `certs.d` (containerd, docs/hosts.md). It shares no code with Starling, and the gate compares it with containerd.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { parse } from 'smol-toml'

export interface Endpoint {
  readonly host: string
  readonly capabilities: unknown
  readonly skipVerify: boolean
  readonly headers: Readonly<Record<string, string>>
  /** The contents of the CA files. */
  readonly cas: readonly string[]
  /** The paths of all TLS files, and whether each is a CA. */
  readonly files: readonly (readonly [path: string, isCa: boolean])[]
  readonly isRepeated: boolean
}

type Table = Record<string, unknown>

export function textAt(path: string): string | undefined {
  try {
    return readFileSync(path, 'utf8')
  } catch {
    return undefined
  }
}

function tablesIn(dir: string): [url: string, Table][] {
  try {
    const text = textAt(join(dir, 'hosts.toml'))
    if (text) {
      const { host = {}, server = '', ...settings } = parse(text) as Table
      const hosts = Object.entries(host as Record<string, Table>)
      if (hosts.every(([, table]) => typeof table === 'object')) return [...hosts, [String(server), settings]]
    }
  } catch {
    // Containerd ignores an invalid file.
  }
  const files = readdirSync(dir, { withFileTypes: true }).filter((entry) => !entry.isDirectory())
  return [['', { ca: files.map(({ name }) => name).filter((name) => name.endsWith('.crt')) }]]
}

/** Containerd fails a pull if it cannot open a path for any other reason than its absence. */
function isLoop(path: string): boolean {
  try {
    statSync(path)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ELOOP'
  }
}

/** The hosts that containerd tries for a registry, in order. */
export function endpointsOf(certsDir: string, registry: string): Endpoint[] {
  const dirs = [registry, '_default'].map((name) => join(certsDir, name))
  const dir = dirs.find((path) => existsSync(path) || isLoop(path))
  if (dir !== undefined && isLoop(join(dir, 'hosts.toml'))) return []
  return (dir === undefined ? [['', {}] as [string, Table]] : tablesIn(dir)).map(([url, table]) => {
    const paths = (value: unknown) => [value ?? []].flat(2).map((path) => resolve(dir ?? '', String(path)))
    const headers = Object.entries(table.header ?? {}).map(([name, value]) => [
      name.toLowerCase(),
      String(value),
    ])
    return {
      host: url === '' ? registry : new URL(url).host,
      capabilities: table.capabilities,
      skipVerify: table.skip_verify === true,
      headers: Object.fromEntries(headers),
      cas: paths(table.ca).map((path) => textAt(path) ?? `${path} is missing`),
      files: [table.ca, table.client].flatMap((value, index) =>
        paths(value).map((path) => [path, index === 0] as const),
      ),
      isRepeated: url.includes('#'),
    }
  })
}

export const isMirror = ({ host }: Pick<Endpoint, 'host'>) => host.startsWith('127.0.0.1:')

const usable = new Set<string>()

/** Whether containerd can load the file, as a CA or else as a client certificate. */
export function isUsableTls(path: string, isCa: boolean): boolean {
  const blocks =
    (textAt(path) ?? '').match(/^-----BEGIN[^-]+-----[^-]+-----END[^-]+-----/gm)?.join('\n') ?? ''
  try {
    if (isCa) return blocks.includes('CERTIFICATE')
    if (!usable.has(blocks) && !new X509Certificate(blocks).checkPrivateKey(createPrivateKey(blocks)))
      return false
    usable.add(blocks)
    return true
  } catch {
    return false
  }
}
