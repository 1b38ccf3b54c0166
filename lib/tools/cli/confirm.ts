import { createInterface } from 'node:readline/promises'

/**
 * Prompts for confirmation. Returns false if standard input is not a terminal, and after Ctrl-C or Ctrl-D.
 * @param signal one that SIGINT aborts
 */
export async function confirm(question: string, signal?: AbortSignal): Promise<boolean> {
  if (!process.stdin.isTTY) return false
  using terminal = createInterface({ input: process.stdin, output: process.stderr })
  // During a prompt, the terminal sends no signal for Ctrl-C.
  if (signal !== undefined) terminal.once('SIGINT', () => process.kill(process.pid, 'SIGINT'))
  return /^y(es)?$/i.test((await terminal.question(`${question} [y/N] `, { signal }).catch(() => '')).trim())
}
