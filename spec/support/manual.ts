import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { projectDir } from './project.ts'

/**
 * Returns the code blocks of one language in a page of the manual.
 * @param page a path in the repository
 * @param heading restricts the result to the text between this heading, or the page's title, and the next one
 */
export function codeBlocks(page: string, language: string, heading?: string): string[] {
  const sections = readFileSync(join(projectDir, page), 'utf8').split(/^##+ |(?<![\s\S])# /m)
  const text = sections
    .filter((section) => heading === undefined || section.startsWith(`${heading}\n`))
    .join('')
  const blocks = [...text.matchAll(/^```(\w*)\n(.*?)^```$/gms)].filter((match) => match[1] === language)
  if (blocks.length === 0)
    throw new Error(`${page} has no ${language} block under ${heading ?? 'any heading'}`)
  return blocks.map(([, , code = '']) => code)
}
