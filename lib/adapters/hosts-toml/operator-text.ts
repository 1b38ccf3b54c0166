// Recovers the operator's text from a generated hosts.toml, with every edit made since. It reverses `renderContent`.

import { isDeepStrictEqual } from 'node:util'
import { ignoreErrors } from '../../base/core/errors.ts'
import { fieldsOf, isObject } from '../../base/core/is-object.ts'
import { addressOf } from './host-entry.ts'
import { isTlsStart, withoutPem } from './hosts-pem.ts'
import { endTable, tlsKey } from './hosts-read.ts'
import {
  appendedTo,
  beforeOf,
  droppedPrefix,
  encodedPrefix,
  fileName,
  linesOf,
  markOf,
  markPattern,
  patchToml,
  recordOf,
  textOf,
  withoutHeader,
} from './hosts-toml.ts'
import { k3sHeader } from './k3s-rules.ts'
import { isRepeatedHost } from './second-entry.ts'
import { headerPath, type Pair, pairOf, parseToml, type TablePath, type TomlTable } from './toml-overlay.ts'

export interface OperatorText {
  readonly text: string
  /** An edit concerned only the mirror's entry or a value from registries.yaml, and is not in `text`. */
  readonly hasLostEdit: boolean
}

/** A table of the generated file, with the changes to Starling's part of it. */
interface Section {
  readonly path: TablePath
  /** The header's mark. Undefined for the operator's own tables. */
  readonly mark: string | undefined
  /** Marked pairs, with their marks. */
  readonly added: (readonly [Pair, mark: string])[]
  /** Unmarked lines in a marked table. As text, they would end up in another host's table. */
  readonly typed: string[]
}

type HostFields = Record<string, unknown>
/** @param url undefined for the entry of `server` */
export type MirrorTest = (entry: TomlTable, url?: string) => boolean

/** @param defaultUrl the host that an empty `server` stands for */
export function operatorText(generated: string, defaultUrl: string): OperatorText {
  const created = createdByAppending(generated)
  if (created !== undefined) return { text: created, hasLostEdit: false }
  const { lines, sections } = separate(withoutHeader(linesOf(generated.replace(/^\ufeff/, ''))))
  const text = textOf(lines)
  const record = recordOf(generated)
  const before = parseToml(text)
  const content = withoutMirror(structuredClone(before ?? {}), namesItself)
  const hasLostEdit = before !== undefined && !adoptEdits(content, sections, lines, defaultUrl)
  const patched = before === undefined || isDeepStrictEqual(content, before) ? text : patchToml(text, content)
  const ended = record?.lacksFinalNewline ? patched.replace(/\n$/, '') : patched
  return { text: record?.hasByteOrderMark ? `\ufeff${ended}` : ended, hasLostEdit }
}

/** Without Starling, `>>` would have created the file. Text that begins with a table extends the inherited settings instead. */
function createdByAppending(generated: string): string | undefined {
  const text = beforeOf(generated) === 'file' ? undefined : (appendedTo(generated) ?? secondFileIn(generated))
  const first = linesOf(text ?? '').find((line) => !isComment(line))
  return first === undefined || headerPath(first) !== undefined ? undefined : text
}

/**
 * After a further edit, the checksum no longer shows where the generated lines end, but the end table does. The text below it counts
 * as a file of its own only if it is valid alone, and cannot extend the lines above.
 */
function secondFileIn(generated: string): string | undefined {
  const lines = linesOf(generated)
  const end = lines.findIndex((line) => headerPath(line)?.[0] === endTable)
  const text = textOf(lines.slice(end + 1))
  return end >= 0 && parseToml(generated) === undefined && parseToml(text) !== undefined ? text : undefined
}

/**
 * The operator's text for a file without marks, such as one that a TOML tool has rewritten. The file does not show which settings came
 * from registries.yaml, so all but the mirror become the operator's.
 */
export function unmarkedText(
  generated: string,
  backup: string | undefined,
  isMirror: MirrorTest = namesOwnFile,
): string {
  const content = parseToml(generated)
  if (content === undefined) return textOf(withoutHeader(linesOf(generated)))
  const base = backup ?? k3sHeader(generated)
  // K3s takes a file without `server` for a disabled registry.
  const complete = backup === undefined ? { server: '', ...content } : content
  const added = commentsOf(generated).filter((line) => !linesOf(base).includes(line))
  return patchToml(base, withoutMirror(complete, isMirror)) + textOf(added)
}

/** The comment lines of a file without marks, apart from its header. */
export const commentsOf = (generated: string) =>
  withoutHeader(linesOf(generated.slice(k3sHeader(generated).length))).filter((line) => /^\s*#/.test(line))

const isComment = (line: string) => /^\s*(?:#|$)/.test(line)
const filesOf = (entry: TomlTable) => [entry.ca, entry.client].flat(2).map(String)

/** Whether the entry takes TLS material from its own hosts.toml. */
export const namesItself = (entry: TomlTable) => filesOf(entry).includes(fileName)

/** Whether the entry names a TLS file that Starling keeps in `certs.d`. */
export const namesOwnFile = (entry: TomlTable) =>
  namesItself(entry) || filesOf(entry).some((path) => /\.starling[.-](?:ca|client)\.pem$/.test(path))

export const hostsOf = (content: TomlTable) => fieldsOf(content.host) as Record<string, HostFields>

export const entriesOf = (content: TomlTable): TomlTable[] =>
  [content, ...Object.values(hostsOf(content))].filter(isObject)

/** Removes the mirror's entries, the repetitions of other hosts, and the TLS material. */
export function withoutMirror(
  { [tlsKey]: _tls, [endTable]: _end, ...content }: TomlTable,
  isMirror: MirrorTest,
): HostFields {
  const hosts = Object.entries(hostsOf(content)).filter(
    ([url, entry]) => !isRepeatedHost({ url }) && !(isObject(entry) && isMirror(entry, url)),
  )
  return {
    ...(isMirror(content) ? { server: '' } : content),
    ...(isObject(content.host) && { host: Object.fromEntries(hosts) }),
  }
}

/** Splits the file into the operator's lines and Starling's. It parses single lines, so that it works despite a syntax error. */
function separate(generated: readonly string[]): { lines: string[]; sections: Section[] } {
  const lines: (string | undefined)[] = []
  const sections: Section[] = []
  const open = (path: TablePath, mark: string | undefined): Section => {
    sections.push({ path, mark, added: [], typed: [] })
    return sections.at(-1) as Section
  }
  /** The positions of the unmarked headers in `lines`. */
  const headers = new Map<Section, number>()
  let section = open([], undefined)
  let seen = new Map<string, { readonly index: number; readonly isDropped: boolean }>()
  /** A line that the operator has typed over a marked one replaces the dropped line with the same key. */
  const push = (line: string, isDropped: boolean) => {
    if (headerPath(line) !== undefined) seen = new Map()
    const [key] = isComment(line) ? [] : (pairOf(line) ?? [])
    const other = key === undefined ? undefined : seen.get(key)
    if (other !== undefined && other.isDropped !== isDropped) {
      if (isDropped) return
      lines[other.index] = undefined
    }
    if (key !== undefined) seen.set(key, { index: lines.length, isDropped })
    lines.push(line)
  }
  for (const line of withoutPem(generated).filter((line) => !isTlsStart(line))) {
    const mark = markPattern.exec(line)?.[1]
    // A header with a typo still ends the previous table.
    const path = headerPath(line) ?? (/^\s*\[\s*h(?:ost|eader)\b/.test(line) ? ['host', ''] : undefined)
    if (line.startsWith(droppedPrefix.trimEnd())) push(line.slice(droppedPrefix.length), true)
    else if (line.startsWith(encodedPrefix)) lines.push(decoded(line.slice(encodedPrefix.length)))
    else if (path !== undefined) {
      section = open(path, path[0] === endTable ? undefined : mark)
      if (mark !== undefined || path[0] === endTable) continue
      headers.set(section, lines.length)
      push(line, false)
    } else if (mark !== undefined) {
      const pair = pairOf(line)
      if (pair !== undefined) section.added.push([pair, mark])
    } else if (section.mark === undefined || isComment(line)) push(line, false)
    else section.typed.push(line)
  }
  for (const index of overwrittenHeaders(headers, lines)) lines[index] = undefined
  return { lines: lines.filter((line) => line !== undefined), sections }
}

/** Finds Starling's headers that have lost their marks, as `sed` on every header does. They would repeat a table of the operator's. */
function overwrittenHeaders(
  headers: ReadonlyMap<Section, number>,
  lines: readonly (string | undefined)[],
): number[] {
  const all = [...headers].map(([{ path, added }, index], at, entries) => ({
    index,
    name: JSON.stringify(path),
    isMirror: added.some(([, mark]) => mark === 'mirror'),
    isEmpty: lines.slice(index + 1, entries[at + 1]?.[1]).every((line = '') => isComment(line)),
    hasAdded: added.length > 0,
  }))
  return [...Map.groupBy(all, ({ name }) => name).values()].flatMap((same) => {
    const own = same.find(({ isEmpty }) => !isEmpty) ?? same.find(({ isMirror }) => !isMirror)
    return same.flatMap((one) => (one !== own && one.isEmpty && one.hasAdded ? one.index : []))
  })
}

function decoded(json: string): string {
  return ignoreErrors(() => String(JSON.parse(json))) ?? json
}

/**
 * Applies the edits among Starling's lines to the operator's entry for the same host. A changed line counts only if it was a copy of the
 * operator's, so that no value of registries.yaml becomes theirs.
 * @returns whether all edits have been applied
 */
function adoptEdits(
  content: HostFields,
  sections: readonly Section[],
  ownLines: readonly string[],
  defaultUrl: string,
): boolean {
  const serverUrl = () => String(content.server || defaultUrl)
  const urlMark = (url: string) => markOf(['server', url])
  const keyOf = (mark: string) => Object.keys(hostsOf(content)).find((url) => urlMark(url) === mark)
  const entryOf = (url: string) =>
    hostsOf(content)[keyOf(urlMark(url)) ?? ''] ??
    (addressOf({ url }) === addressOf({ url: serverUrl() }) ? content : undefined)
  const addHost = (url: string): HostFields => {
    content.host = { ...hostsOf(content), [url]: {} }
    return hostsOf(content)[url] as HostFields
  }
  const rename = (mark: string, url: string) => {
    const key = keyOf(mark)
    if (key !== undefined)
      content.host = Object.fromEntries(
        Object.entries(hostsOf(content)).map(([name, entry]) => [name === key ? url : name, entry]),
      )
    else if ([urlMark(serverUrl()), urlMark('')].includes(mark)) content.server = url
  }
  const [[, liveServer = content.server] = [], serverMark] =
    sections[0]?.added.find(([[key]]) => key === 'server') ?? []
  const urlOf = ({ path }: Section) =>
    path[0] === 'host' ? (path[1] ?? '').replace(/#attempt-\d$/, '') : String(liveServer || defaultUrl)
  const intact = new Set(sections.flatMap((one) => (one.mark === urlMark(urlOf(one)) ? one.mark : [])))

  let isComplete = true
  for (const section of sections) {
    const url = urlOf(section)
    const typed = Object.entries(parseToml(textOf(section.typed)) ?? {})
    const mark = section.path.length === 0 ? serverMark : section.mark
    if (mark === 'mirror' || url === '') {
      // The update discards the lines that a user has typed into Starling's own section. If the operator's part has the same lines, as
      // after a `sed` that changed every matching line, no edit is lost.
      isComplete &&= section.typed.every((line) => ownLines.includes(line))
      continue
    }
    const isRenamed =
      mark !== undefined && mark !== markOf(['server', section.path[0] === 'host' ? url : (liveServer ?? '')])
    // The table was duplicated as a template if the one with its mark is still there.
    const isDuplicate = isRenamed && intact.has(mark) && !isRepeatedHost({ url: section.path[1] })
    if (isRenamed && !isDuplicate && entryOf(url) === undefined) rename(mark, url)
    const entry = entryOf(url) ?? (isDuplicate || typed.length > 0 ? addHost(url) : undefined)
    const [subtable] = section.path.slice(section.path[0] === 'host' ? 2 : 0)
    const table = subtable === undefined ? entry : entry?.[subtable]
    const current = (key: string) => markOf([key, isObject(table) ? table[key] : undefined])
    const changed = section.added.filter(
      ([pair, old]) =>
        pair[0] !== 'server' && (isDuplicate || ![old, current(pair[0])].includes(markOf(pair))),
    )
    const adopted = changed.filter(([[key], old]) => isDuplicate || old === current(key))
    isComplete &&= adopted.length === changed.length && !(isRenamed && entry === undefined)
    isComplete &&= typed.length > 0 || section.typed.length === 0
    const pairs = Object.fromEntries([...adopted.map(([pair]) => pair), ...typed])
    if (entry === undefined || Object.keys(pairs).length === 0) continue
    Object.assign(
      entry,
      subtable === undefined ? pairs : { [subtable]: { ...(table as TomlTable), ...pairs } },
    )
  }
  return isComplete
}
