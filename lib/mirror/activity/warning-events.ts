import { cannotPull, type Problem } from '../../base/core/problems.ts'
import type { NewEvent } from './event-log.ts'

const maxWarnings = 200

type Warning = Pick<Problem, 'message' | 'images'>

/** A failure lasts as long as its image fails, although its cause gains details and its group gains images. */
const keysOf = ({ message, images }: Warning) => images ?? [withoutNumbers(message)]

/** Emits an event whenever a problem appears in or disappears from the node's status. */
export class WarningEvents {
  readonly #emit: (event: NewEvent) => void
  #known: readonly Warning[] = []

  constructor(emit: (event: NewEvent) => void) {
    this.#emit = emit
  }

  look(problems: readonly Warning[]): void {
    const [before, now] = [this.#known, problems.slice(0, maxWarnings)]
    const [oldKeys, keys] = [new Set(before.flatMap(keysOf)), new Set(now.flatMap(keysOf))]
    this.#known = now
    for (const problem of now)
      if (keysOf(problem).some((key) => !oldKeys.has(key))) this.#emitWarning('raised', problem.message)
    for (const problem of before) {
      const ended = keysOf(problem).filter((key) => !keys.has(key))
      if (ended.length > 0) this.#emitWarning('cleared', problem.images ? cannotPull(ended) : problem.message)
    }
  }

  #emitWarning(code: 'raised' | 'cleared', problem: string): void {
    const text = code === 'cleared' ? `resolved: ${problem}` : problem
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
