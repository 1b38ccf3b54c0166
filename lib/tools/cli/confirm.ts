import { createInterface } from 'node:readline/promises'

/** Prompts for confirmation. Returns false if standard input is not a terminal, and after Ctrl-C or Ctrl-D. */
export async function confirm(question: string): Promise<boolean> {
  if (!process.stdin.isTTY) return false
  using terminal = createInterface({ input: process.stdin, output: process.stderr })
  return /^y(es)?$/i.test((await terminal.question(`${question} [y/N] `).catch(() => '')).trim())
}
