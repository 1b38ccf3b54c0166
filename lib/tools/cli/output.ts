import { Option } from 'commander'
import { stringify } from 'yaml'
import type { CliContext } from './context.ts'
import { renderTable, type TableOptions } from './table.ts'
import { terminalWidth } from './terminal.ts'

export type OutputFormat = 'table' | 'json' | 'yaml'

export function outputOption(): Option {
  return new Option('-o, --output <format>', 'output format')
    .choices(['table', 'json', 'yaml'])
    .default('table')
}

const unprintable = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu

/** Replaces control characters, so that text from another node cannot inject terminal escape sequences. */
export function printable(text: string): string {
  return text.replaceAll(unprintable, '\ufffd')
}

function printableDeep(value: unknown): unknown {
  if (typeof value === 'string') return printable(value)
  if (Array.isArray(value)) return value.map(printableDeep)
  if (typeof value !== 'object' || value === null) return value
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [printable(key), printableDeep(inner)]),
  )
}

/** Formats an aligned table with upper-case headers. Cells are truncated only on a terminal. */
export function formatTable(
  header: readonly string[],
  rows: readonly (readonly string[])[],
  options: Partial<TableOptions> = {},
): string {
  const lines = [header.map((title) => title.toUpperCase()), ...rows.map((row) => row.map(printable))]
  return renderTable(lines, { width: terminalWidth(), ...options })
}

/** Formats aligned `name: value` lines. A list value gets one line per item. */
export function formatFacts(
  facts: readonly (readonly [name: string, value: string | readonly string[]])[],
): string {
  const width = Math.max(...facts.map(([name]) => name.length)) + 1
  const lines = facts.flatMap(([name, value]) =>
    [value]
      .flat()
      .map((text, index) => `${(index === 0 ? `${name}:` : '').padEnd(width)}  ${printable(text)}`),
  )
  return `${lines.join('\n')}\n`
}

/** A value as one line of JSON. */
export function jsonLine(value: unknown): string {
  return `${JSON.stringify(printableDeep(value))}\n`
}

/** Prints a value as JSON or YAML, or formats it with `toText` for table output. */
export function print<T>(
  context: CliContext,
  format: OutputFormat,
  value: T,
  toText: (value: T) => string,
): void {
  if (format === 'table') context.write(toText(value))
  else if (format === 'yaml') context.write(stringify(printableDeep(value), { lineWidth: 0 }))
  else context.write(`${JSON.stringify(printableDeep(value), null, 2)}\n`)
}

/** Formats a duration with its two largest units, such as `3d 4h`. */
export function formatAge(durationMs: number): string {
  const seconds = Math.max(0, Math.floor(durationMs / 1000))
  const parts = [
    [Math.floor(seconds / 86_400), 'd'],
    [Math.floor(seconds / 3600) % 24, 'h'],
    [Math.floor(seconds / 60) % 60, 'm'],
    [seconds % 60, 's'],
  ] as const
  const first = parts.findIndex(([amount]) => amount > 0)
  if (first === -1) return '0s'
  return parts
    .slice(first, first + 2)
    .filter(([amount]) => amount > 0)
    .map(([amount, unit]) => `${amount}${unit}`)
    .join(' ')
}

/** Abbreviates a digest to twelve hexadecimal digits for display. */
export function shortDigest(digest: string): string {
  return digest.slice(0, 'sha256:'.length + 12)
}

const maxListed = 5

/** Lists the first few names and counts the rest. Pass `total` if `names` is already truncated. */
export function listSome(names: readonly string[], total = names.length): string {
  const more = total - Math.min(names.length, maxListed)
  return `${names.slice(0, maxListed).join(',')}${more > 0 ? ` and ${more} more` : ''}`
}

/** Prints one warning for all of its cases, if there are any. Several cases get a line each. */
export function warnOnce(context: Pick<CliContext, 'note'>, text: string, cases: readonly string[]): void {
  const separator = cases.length > 1 ? '\n  ' : ' '
  if (cases.length > 0) context.note([`warning: ${text}:`, ...cases].map(printable).join(separator))
}

export const counted = (count: number, noun: string) => `${count} ${noun}${count === 1 ? '' : 's'}`
