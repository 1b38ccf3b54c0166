import type { NewEvent } from './event-log.ts'

const maxWarnings = 200

/** Emits an event whenever a problem appears in or disappears from the node's status. */
export class WarningEvents {
  readonly #emit: (event: NewEvent) => void
  #known = new Map<string, string>()

  constructor(emit: (event: NewEvent) => void) {
    this.#emit = emit
  }

  look(problems: readonly string[]): void {
    const now = new Map(problems.slice(0, maxWarnings).map((problem) => [withoutNumbers(problem), problem]))
    for (const [key, text] of now) if (!this.#known.has(key)) this.#emitWarning('raised', text, text)
    for (const [key, text] of this.#known)
      if (!now.has(key)) this.#emitWarning('cleared', text, `resolved: ${text}`)
    this.#known = now
  }

  #emitWarning(code: 'raised' | 'cleared', problem: string, text: string): void {
    const subject = problem
      .split(' ', 2)
      .join(' ')
      .replace(/[:,;]+$/, '')
    this.#emit({ kind: 'warning', code, subject, text })
  }
}

/** Masks counts, so that a problem keeps its identity when only a count changes. Digits within names are preserved. */
function withoutNumbers(problem: string): string {
  return problem.replace(/(?<![\w.:/-])\d+(?:\.\d+)?(?![\w.:/-])/g, '#')
}
