import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from './project.ts'

/** The text between a heading, or the page's title, and the next one. Without a heading, the complete page. */
function sectionText(page: string, heading: string | undefined): string {
  const sections = readFileSync(join(projectDir, page), 'utf8').split(/^##+ |(?<![\s\S])# /m)
  return sections.filter((section) => heading === undefined || section.startsWith(`${heading}\n`)).join('')
}

/** Returns the rows of the only table under a heading, each with its cells by column title. */
export function tableRows(page: string, heading: string): Readonly<Record<string, string>>[] {
  const lines = sectionText(page, heading).match(/^\|.*\|$/gm) ?? []
  const [titles, , ...rows] = lines.map((line) =>
    line
      .slice(1, -1)
      .split('|')
      .map((cell) => cell.trim()),
  )
  if (titles === undefined) throw new Error(`${page} has no table under ${heading}`)
  return rows.map((cells) => Object.fromEntries(titles.map((title, index) => [title, cells[index] ?? ''])))
}

/**
 * Returns the code blocks of one language in a page of the manual.
 * @param page a path in the repository
 * @param heading restricts the result to the text between this heading, or the page's title, and the next one
 */
export function codeBlocks(page: string, language: string, heading?: string): string[] {
  const text = sectionText(page, heading)
  const blocks = [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)].filter((match) => match[1] === language)
  if (blocks.length === 0)
    throw new Error(`${page} has no ${language} block under ${heading ?? 'any heading'}`)
  return blocks.map(([, , code = '']) => code)
}
