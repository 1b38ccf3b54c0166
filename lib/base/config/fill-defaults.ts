import { posix } from 'node:path'
import { formatEndpoint } from '../core/peer.ts'
import { endpoints, toList } from './config-values.ts'
import type { Schema } from './schema-parts.ts'

/** Makes every key required. Keys without a default include undefined in their type. */
export type Filled<T> = T extends readonly unknown[]
  ? T
  : T extends object
    ? { readonly [K in keyof T]-?: Filled<T[K]> }
    : T

/** Applies a schema's defaults, makes paths absolute, and expands wildcard listen addresses. */
export function fillDefaults(schema: Schema, value: unknown, folder = '/', ipv6 = false): unknown {
  const { properties, required = [], format, type } = schema
  if (properties !== undefined) {
    // A section with required keys has no default.
    if (value === undefined && (required as readonly string[]).length > 0) return undefined
    const given = (value ?? {}) as Readonly<Record<string, unknown>>
    const filled = Object.entries(properties as Readonly<Record<string, Schema>>).map(
      ([key, part]) => [key, fillDefaults(part, given[key] ?? part.default, folder, ipv6)] as const,
    )
    return Object.fromEntries(filled.filter(([, inner]) => inner !== undefined))
  }
  if (value === undefined) return undefined
  if (format === 'starling-path') return absolute(value as string, folder)
  if (format !== 'starling-endpoint') return value
  const listen = toList(value as string | string[]).flatMap((text) => everywhere(text, ipv6))
  // A listener on [::] also accepts IPv4.
  return type === 'string' ? listen.at(-1) : listen
}

function absolute(path: string, folder: string): string {
  return path.startsWith('/') ? posix.normalize(path) : posix.join(folder, path)
}

/** `*:PORT` is every address of the machine. */
function everywhere(text: string, ipv6: boolean): string[] {
  if (!text.startsWith('*:')) return endpoints(text).map(formatEndpoint)
  const port = text.slice(1)
  return ipv6 ? [`0.0.0.0${port}`, `[::]${port}`] : [`0.0.0.0${port}`]
}
