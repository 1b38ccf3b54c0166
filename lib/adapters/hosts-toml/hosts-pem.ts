// The TLS material inside a generated hosts.toml. Containerd reads it just after the rest of the file, so a pull that starts in the instant
// in which an operator replaces the file can fail once.

import { tlsKey } from './hosts-read.ts'

const quotes = "'''"
const uncommented = (line: string) => line.replace(/^[#\s]*/, '')
const isBase64 = (line: string) => /^[A-Za-z0-9+/=]+$/.test(line.trim())

/** It has no mark, because Python's `toml` takes a file with a comment after these quotes for an empty one. */
export const tlsText = (pem: string) => `${tlsKey} = ${quotes}\n${pem}${quotes}`

export const isTlsStart = (line: string) => uncommented(line).startsWith(`${tlsKey} = `)

/** The PEM blocks of a generated file, with Unix line endings. */
export function tlsOf(text: string): string | undefined {
  return new RegExp(`^${tlsKey} = ${quotes}\\r?\\n([^']*)${quotes}`, 'm')
    .exec(text)?.[1]
    ?.replaceAll('\r', '')
}

/**
 * Removes the PEM blocks and their closing quotes, also if an edit has deleted some of their lines or has commented them out. No valid
 * line of the operator's is such a block.
 */
export function withoutPem(lines: readonly string[]): string[] {
  const isCommented = lines.some((line) => isTlsStart(line) && line.trimStart().startsWith('#'))
  const bare = lines.map((line) => (isCommented ? uncommented(line) : line.trimStart()))
  const inBlock = (part: readonly string[], edge: string) => {
    let isIn = false
    return part.map((line) => {
      isIn = line.startsWith(`-----${edge} `) || (isIn && isBase64(line))
      return isIn
    })
  }
  const [starts, ends] = [inBlock(bare, 'BEGIN'), inBlock(bare.toReversed(), 'END').toReversed()]
  const isPem = (index: number) => starts[index] || ends[index]
  const isClosing = (index: number) =>
    bare[index]?.trim() === quotes && (isPem(index - 1) || isTlsStart(lines[index - 1] ?? ''))
  return lines.filter((_, index) => !isPem(index) && !isClosing(index))
}

/** The text of a file for output, without the mirror's key. A TOML tool may have joined its lines. */
export const withoutTls = (text: string) =>
  withoutPem(text.split('\n'))
    .map((line) => (isTlsStart(line) ? `${tlsKey} = "…"` : line))
    .join('\n')
