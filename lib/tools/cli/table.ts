import { commandPattern } from '../../base/core/advice.ts'
import { type Paint, painted } from './terminal.ts'

export interface TableOptions {
  /** Terminal width in columns. Infinity disables truncation. */
  readonly width: number
  /** Wraps the last column instead of truncating it. On a narrow terminal, it moves below the row. */
  readonly wrap?: boolean
  /** Suppresses the note about hidden columns. */
  readonly quiet?: boolean
  /** The colour of a cell. */
  readonly paint?: (cell: string, column: number) => Paint | undefined
}

const gap = 2
/** Cells up to this length, such as names and timestamps, are not truncated. */
const minTruncatedWidth = 24
/** A wrapped column moves below its row if it would be narrower than this. */
const narrowestText = 30
const indent = '    '

const widthOf = (widths: readonly number[]) => widths.reduce((sum, width) => sum + width + gap, -gap)

/**
 * Computes column widths that fit into `available`. The widest columns shrink first. The first column
 * identifies the row, so it shrinks last. If that is not enough, trailing columns are dropped.
 */
export function fitWidths(widths: readonly number[], available: number): number[] {
  if (widthOf(widths) <= available) return [...widths]
  for (const kept of [1, 0]) {
    const most = Math.max(...widths.slice(kept), minTruncatedWidth)
    for (let level = most; level >= minTruncatedWidth; level -= 1) {
      const cut = widths.map((width, column) => (column < kept ? width : Math.min(width, level)))
      if (widthOf(cut) <= available) return cut
    }
  }
  if (widths.length > 1) return fitWidths(widths.slice(0, -1), available)
  return [Math.max(1, available)]
}

/** Truncates a cell. Image references and paths keep their end, which is the distinctive part. */
function truncate(text: string, width: number): string {
  if (text.length <= width) return text
  if (width > 1 && text.includes('/')) return `…${text.slice(1 - width).replace(/^[\udc00-\udfff]/, '')}`
  // Do not split a surrogate pair.
  return `${text.slice(0, width - 1).replace(/[\ud800-\udbff]$/, '')}…`
}

/** Wraps text at spaces. Long words are not split, and neither are commands, so that they can be pasted. */
export function wrapWords(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  const joined = text.replaceAll(commandPattern, (command) => command.replaceAll(' ', '\0'))
  for (const word of joined.split(' ').map((part) => part.replaceAll('\0', ' '))) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else line = line === '' ? word : `${line} ${word}`
  }
  return [...lines, line]
}

/** Layout for narrow terminals: cells that do not fit on the row follow below it as labelled lines. */
function renderRecords(lines: readonly (readonly string[])[], options: TableOptions): string {
  const [titles = []] = lines
  const natural = naturalWidths(lines)
  let beside = natural.length - 1
  while (beside > 1 && widthOf(natural.slice(0, beside)) > options.width) beside -= 1
  const rest = titles.slice(beside).map((title) => title.toLowerCase())
  const titleWidth = Math.max(...rest.map((title) => title.length)) + gap
  const textWidth = Math.max(narrowestText, options.width - indent.length - titleWidth)
  const text = lines.flatMap((cells, index) => {
    const paint = (column: number) => (index === 0 ? undefined : options.paint?.(cells[column] ?? '', column))
    const first = cells
      .slice(0, beside)
      .map((cell, column) => padded(cell, natural[column] ?? 0, paint(column)))
      .join(' '.repeat(gap))
      .trimEnd()
    if (index === 0) return first
    const below = rest.flatMap((title, at) =>
      wrapWords(cells[beside + at] ?? '', textWidth).map(
        (part, line) =>
          `${indent}${(line === 0 ? title : '').padEnd(titleWidth)}${painted(paint(beside + at), part)}`,
      ),
    )
    return [first, ...below]
  })
  return `${text.join('\n')}\n`
}

const naturalWidths = (lines: readonly (readonly string[])[]) =>
  (lines[0] ?? []).map((_, column) => Math.max(...lines.map((line) => line[column]?.length ?? 0)))

const padded = (text: string, width: number, paint: Paint | undefined) =>
  `${painted(paint, text)}${' '.repeat(Math.max(0, width - text.length))}`

/** Renders a table. The first line contains the headers. */
export function renderTable(lines: readonly (readonly string[])[], options: TableOptions): string {
  const [titles = []] = lines
  const natural = naturalWidths(lines)
  const last = titles.length - 1
  const before = widthOf(natural.slice(0, last)) + gap
  const wraps = options.wrap === true
  if (wraps && widthOf(natural) > options.width && options.width - before < narrowestText)
    return renderRecords(lines, options)
  const widths = wraps
    ? natural.with(last, Math.min(natural[last] ?? 0, options.width - before))
    : fitWidths(natural, options.width)
  const row = (cells: readonly string[], isTitle: boolean) =>
    widths
      .map((width, column) => {
        const cell = cells[column] ?? ''
        const paint = isTitle ? undefined : options.paint?.(cell, column)
        return padded(wraps ? cell : truncate(cell, width), column === widths.length - 1 ? 0 : width, paint)
      })
      .join(' '.repeat(gap))
      .trimEnd()
  const text = lines.flatMap((cells, index) => {
    if (!wraps) return row(cells, index === 0)
    const parts = wrapWords(cells[last] ?? '', widths[last] ?? 0)
    return parts.map((part, at) =>
      row((at === 0 ? cells : cells.map(() => '')).with(last, part), index === 0),
    )
  })
  const left = titles.slice(widths.length).map((title) => title.toLowerCase())
  if (left.length > 0 && options.quiet !== true) {
    const note = `(hidden columns: ${left.join(', ')}; widen the terminal, or use --output json)`
    text.push(...wrapWords(note, options.width))
  }
  return `${text.join('\n')}\n`
}
