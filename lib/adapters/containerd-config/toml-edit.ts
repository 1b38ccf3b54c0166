import { isDeepStrictEqual } from 'node:util'
import { parse, stringify } from 'smol-toml'
import { ignoreErrors } from '../../base/core/errors.ts'
import { headerPath } from '../hosts-toml/toml-overlay.ts'
import { type Table, table } from './cri-settings.ts'

/** A section's first line: `[plugins."io.containerd.grpc.v1.cri".registry]`. */
export const sectionHeader = (keys: readonly string[]): string =>
  `[${keys.map((key) => (/^[\w-]+$/.test(key) ? key : JSON.stringify(key))).join('.')}]`

export type TomlValue = string | boolean

/** One line, `key = "value"`. */
const assignment = (key: string, value: TomlValue) => stringify({ [key]: value }).trim()

/** Renders a table header and one assignment. */
export const sectionLines = (keys: readonly string[], value: TomlValue): readonly string[] => [
  sectionHeader(keys.slice(0, -1)),
  `  ${assignment(keys.at(-1) ?? '', value)}`,
]

/** Copies the table with one key set, or removed if `value` is undefined. */
function changed(
  content: Table,
  [key = '', ...rest]: readonly string[],
  value: TomlValue | undefined,
): Table {
  const { [key]: old, ...others } = content
  if (rest.length > 0) return { ...others, [key]: changed(table(old), rest, value) }
  return value === undefined ? others : { ...others, [key]: value }
}

export const tomlTable = (text: string): Table => table(parse(text))

export const valueAt = (text: string, keys: readonly string[]): unknown =>
  keys.reduce<unknown>((here, key) => table(here)[key], tomlTable(text))

/**
 * Sets or removes one value, preserving comments, order and line endings. The result is verified by parsing it again.
 * Returns undefined if the layout, such as an inline table, prevents the edit.
 */
export function editToml(
  text: string,
  keys: readonly string[],
  value: TomlValue | undefined,
): string | undefined {
  if (valueAt(text, keys) === value) return text
  const end = text.includes('\r\n') ? '\r\n' : '\n'
  const lines = text.split(end)
  const section = keys.slice(0, -1)
  const start = lines.findIndex((line) => isDeepStrictEqual(headerPath(line), section))
  if (start === -1) {
    if (value === undefined) return undefined
    const before = text === '' || text.endsWith(end) ? text : `${text}${end}`
    return checked(text, `${before}${sectionLines(keys, value).join(end)}${end}`, keys, value)
  }
  const next = lines.findIndex((line, index) => index > start && /^\s*\[/.test(line))
  const inside = lines.slice(start + 1, next === -1 ? undefined : next)
  const name = keys.at(-1) ?? ''
  const found = inside.findIndex((line) => new RegExp(`^\\s*(["']?)${name}\\1\\s*=`).test(line))
  const indentOf = (line = '') => /^\s*/.exec(line)?.[0] ?? ''
  const indent = found === -1 ? `${indentOf(lines[start])}  ` : indentOf(inside[found])
  const added = value === undefined ? [] : [`${indent}${assignment(name, value)}`]
  lines.splice(found === -1 ? start + 1 : start + 1 + found, found === -1 ? 0 : 1, ...added)
  return checked(text, lines.join(end), keys, value)
}

function checked(
  before: string,
  after: string,
  keys: readonly string[],
  value: TomlValue | undefined,
): string | undefined {
  return ignoreErrors(() => {
    const wanted = changed(parse(before) as Table, keys, value)
    return isDeepStrictEqual(plain(parse(after)), plain(wanted)) ? after : undefined
  })
}

/** Normalizes the prototypes of parsed tables for deep comparison. */
const plain = (value: unknown): unknown => structuredClone(value)
