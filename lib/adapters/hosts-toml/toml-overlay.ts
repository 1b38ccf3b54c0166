// Turns the operator's hosts.toml into one with other content by adding and dropping whole lines. Lines that already agree stay as they
// are, so removing the overlay gives the operator's text again, with any edits.

import { isDeepStrictEqual } from 'node:util'
import { parse, stringify } from 'smol-toml'
import { ignoreErrors } from '../../base/core/errors.ts'
import { isObject } from '../../base/core/is-object.ts'

export type TomlTable = Readonly<Record<string, unknown>>
/** The keys that lead to a table. The top level has none. */
export type TablePath = readonly string[]

export type OverlayLine =
  | { readonly kind: 'kept' | 'dropped'; readonly text: string }
  /** A table's header if `pair` is undefined. */
  | { readonly kind: 'added'; readonly text: string; readonly path: TablePath; readonly pair?: Pair }

export type Pair = readonly [key: string, value: unknown]

/** One or more lines: a pair, or else a comment or a blank line. */
interface Statement {
  readonly lines: readonly string[]
  readonly pair?: Pair | undefined
}

interface Section {
  readonly path: TablePath
  readonly header?: string
  readonly statements: Statement[]
}

interface FlatTable {
  readonly path: TablePath
  readonly pairs: readonly Pair[]
}

const subtables = ['header', 'rewrite']
/** Limits the time for a file with a syntax error. */
const maxStatementLines = 200
/** Containerd rejects the escapes of TOML 1.1, and would take a PEM block for the mirror's. */
const unportable = /\\[ex]|-----(?:BEGIN|END) /

/** Returns plain objects, or undefined if the syntax is invalid. */
export function parseToml(text: string): TomlTable | undefined {
  return ignoreErrors(() => structuredClone(parse(text)))
}

/** The path of the table that a line opens, if it is a header. */
export function headerPath(line: string): TablePath | undefined {
  if (!line.trimStart().startsWith('[')) return undefined
  const path: string[] = []
  let table: unknown = parseToml(`${line}\n`)
  for (; isObject(table) && Object.keys(table).length === 1; table = Object.values(table)[0])
    path.push(...Object.keys(table))
  return path.length === 0 ? undefined : path
}

/** The pair that the text defines, if it is exactly one. */
export function pairOf(text: string): Pair | undefined {
  const pairs = Object.entries(parseToml(`${text}\n`) ?? {})
  return pairs.length === 1 ? pairs[0] : undefined
}

/**
 * Returns lines that parse as `content`, with its hosts in order, once the dropped ones are removed. They include all of `lines`, in order.
 * @param lines if they are no valid TOML, all are dropped
 */
export function overlay(lines: readonly string[], content: TomlTable): OverlayLine[] {
  const tables = flatten(content)
  const sections = sectionsOf(lines)
  const result: OverlayLine[] = sections === undefined ? marked('dropped', lines) : []
  let next = 0
  const addUpTo = (end: number) => {
    for (const table of tables.slice(next, end)) {
      // Its hosts define the table `host`.
      if (table.path.join() === 'host' && tables.at(-1) !== table) continue
      if (table.path.length > 0)
        result.push({ kind: 'added', text: headerText(table.path), path: table.path })
      result.push(...addedPairs(table, table.pairs))
    }
    next = end
  }
  for (const { path, header, statements } of sections ?? []) {
    const index = tables.findIndex((table, at) => at >= next && isDeepStrictEqual(table.path, path))
    const table = tables[index]
    if (table !== undefined) {
      addUpTo(index)
      next += 1
    }
    if (header !== undefined) result.push({ kind: table === undefined ? 'dropped' : 'kept', text: header })
    result.push(...overlayTable(statements, table))
  }
  addUpTo(tables.length)
  return result
}

/** Adds the missing pairs after the last existing one, because later comments describe the next table. */
function overlayTable(statements: readonly Statement[], table: FlatTable | undefined): OverlayLine[] {
  const missing = new Map(table?.pairs)
  const parts = statements.map(({ lines, pair }) => {
    if (pair === undefined) return marked('kept', lines)
    const [key, value] = pair
    const isKept =
      isDeepStrictEqual(missing.get(key), value) && !isObject(value) && !unportable.test(lines.join())
    if (isKept) missing.delete(key)
    return marked(isKept ? 'kept' : 'dropped', lines)
  })
  const end = statements.findLastIndex(({ pair }) => pair !== undefined) + 1
  return parts.toSpliced(end, 0, table === undefined ? [] : addedPairs(table, [...missing])).flat()
}

const marked = (kind: 'kept' | 'dropped', lines: readonly string[]): OverlayLine[] =>
  lines.map((text) => ({ kind, text }))

const addedPairs = ({ path }: FlatTable, pairs: readonly Pair[]): OverlayLine[] =>
  pairs.map((pair) => ({ kind: 'added', text: pairText(pair), path, pair }))

const keyText = (key: string) => (/^[\w-]+$/.test(key) ? key : valueText(key))
const headerText = (path: TablePath) => `[${path.map(keyText).join('.')}]`
const pairText = ([key, value]: Pair) => `${keyText(key)} = ${valueText(value)}`

function valueText(value: unknown): string {
  if (Array.isArray(value)) return value.length === 0 ? '[]' : `[ ${value.map(valueText).join(', ')} ]`
  if (isObject(value) && !(value instanceof Date))
    return `{ ${Object.entries(value).map(pairText).join(', ')} }`
  return stringify({ v: value }).slice('v = '.length).trimEnd()
}

/** The tables of a hosts.toml, in the order in which they are written. */
function flatten({ host, ...server }: TomlTable): FlatTable[] {
  const entry = (path: TablePath, table: unknown): FlatTable[] => {
    const pairs = Object.entries(isObject(table) ? table : {})
    const nested = pairs.filter(([key, value]) => subtables.includes(key) && isObject(value))
    return [
      { path, pairs: pairs.filter((pair) => !nested.includes(pair)) },
      ...nested.map(([key, value]) => ({ path: [...path, key], pairs: Object.entries(value as TomlTable) })),
    ]
  }
  if (!isObject(host)) return entry([], server)
  return [
    ...entry([], server),
    { path: ['host'], pairs: [] },
    ...Object.entries(host).flatMap(([url, table]) => entry(['host', url], table)),
  ]
}

function sectionsOf(lines: readonly string[]): Section[] | undefined {
  if (parseToml(`${lines.join('\n')}\n`) === undefined) return undefined
  const sections: Section[] = [{ path: [], statements: [] }]
  for (let start = 0, end = 1; start < lines.length; end++) {
    if (end > Math.min(lines.length, start + maxStatementLines)) return undefined
    const text = lines.slice(start, end).join('\n')
    if (parseToml(`${text}\n`) === undefined) continue
    const path = headerPath(text)
    if (path !== undefined) sections.push({ path, header: text, statements: [] })
    else sections.at(-1)?.statements.push({ lines: lines.slice(start, end), pair: pairOf(text) })
    start = end
  }
  return sections
}
