import type { Logger } from '../../base/core/ports.ts'
import type { Problem, ProblemCode } from '../../base/core/problems.ts'

/**
 * Logs each code when it appears and when it clears, so that the log of an unready pod has the reason and the fix.
 * Further occurrences of a current code are not logged, which limits the volume in a large cluster.
 */
export class ProblemLog {
  readonly #log: Logger
  #current = new Set<ProblemCode>()

  constructor(log: Logger) {
    this.#log = log
  }

  update(problems: readonly Problem[]): void {
    const next = Map.groupBy(problems, ({ code }) => code)
    for (const [code, [first, ...others]] of next) {
      if (first === undefined || this.#current.has(code)) continue
      const { severity, message, fix } = first
      const more = others.length > 0 && { more: others.length }
      this.#log.warn({ code, severity, problem: message, fix, ...more }, 'problem detected')
    }
    for (const code of this.#current) if (!next.has(code)) this.#log.info({ code }, 'problem resolved')
    this.#current = new Set(next.keys())
  }
}
