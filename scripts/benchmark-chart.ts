/** `npm run docs:chart` draws docs/reference/benchmarks.svg from the first table in docs/reference/benchmarks.md. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from './project.ts'

export const chartFile = join(projectDir, 'docs/reference/benchmarks.svg')

const width = 720
const barLeft = 100
const maxBarWidth = 540
const headerHeight = 44
const groupHeight = 68
const series = [
  { name: 'No mirror', colour: '#8c959f' },
  { name: 'Starling', colour: '#0969da' },
] as const

const escapeXml = (text: string) => text.replaceAll('&', '&amp;').replaceAll('<', '&lt;')

/** The first cells of each row are the workload, and the median seconds without and with Starling. */
function rowsOf(page: string): string[][] {
  const [table = ''] = /(?:^\|.*\n)+/m.exec(page) ?? []
  return table
    .trimEnd()
    .split('\n')
    .slice(2)
    .map((line) =>
      line
        .split('|')
        .slice(1)
        .map((cell) => cell.trim()),
    )
}

function group([workload = '', ...cells]: readonly string[], top: number): string[] {
  const longest = Math.max(...cells.slice(0, series.length).map(Number))
  if (!(longest > 0)) throw new Error(`the row "${workload}" needs two times in seconds`)
  const bars = series.flatMap(({ name, colour }, index) => {
    const y = top + 8 + 20 * index
    const length = Math.round((maxBarWidth * Number(cells[index])) / longest)
    return [
      `<text x="16" y="${y + 12}">${name}</text>`,
      `<rect x="${barLeft}" y="${y}" width="${length}" height="16" fill="${colour}"/>`,
      `<text x="${barLeft + length + 6}" y="${y + 12}">${cells[index]} s</text>`,
    ]
  })
  return [`<text x="16" y="${top}" font-weight="bold">${escapeXml(workload)}</text>`, ...bars]
}

export function benchmarkChart(): string {
  const rows = rowsOf(readFileSync(join(projectDir, 'docs/reference/benchmarks.md'), 'utf8'))
  const height = headerHeight + rows.length * groupHeight
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" font-family="sans-serif" font-size="13" fill="#1f2328">`,
    '<title>Median pull time with and without Starling</title>',
    `<rect width="${width}" height="${height}" fill="#fff"/>`,
    '<text x="16" y="24">Median pull time. Shorter is better, and each workload has its own scale.</text>',
    ...rows.flatMap((row, index) => group(row, headerHeight + 12 + index * groupHeight)),
    '</svg>\n',
  ].join('\n')
}

if (import.meta.main) writeFileSync(chartFile, benchmarkChart())
