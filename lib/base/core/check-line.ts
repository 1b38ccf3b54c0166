import { choice, list, object, optional, type TypeOf, text } from './api/shape.ts'
import { type CodeOf, type ProblemCode, problem, problemCodes } from './problems.ts'

/** The cost of a finding that makes containerd bypass the mirror. The value is also a metric label and a JSON value. */
export const mirrorBypassed = 'passed-by'

/** How a finding affects pulls: containerd bypasses the mirror, images are not shared, or they are shared slowly. */
export const costs = [mirrorBypassed, 'not-shared', 'slower'] as const
export type Cost = (typeof costs)[number]

export const checkLineSchema = object(
  {
    what: text,
    verdict: choice('ok', 'warning', 'wrong'),
    /** Absent if the verdict is `ok`. */
    code: optional(choice(...problemCodes)),
    /** The finding and its fix. */
    detail: text,
    /** The general fix for `code`. */
    fix: optional(text),
    /** A snippet to copy into the file that `detail` names. */
    lines: optional(list(text)),
    /** Absent if the finding does not affect pulls. */
    cost: optional(choice(...costs)),
  },
  'CheckLine',
)

/** The result of one check. */
export interface CheckLine extends TypeOf<typeof checkLineSchema> {}

export type CheckResult = Omit<CheckLine, 'what'>

export const ok = (detail: string): CheckResult => ({ verdict: 'ok', detail })

/** Reports a problem. The verdict follows from its severity. */
export function finding(code: ProblemCode, detail: string, cost?: Cost): CheckResult {
  const { severity, message, fix } = problem(code, detail)
  return {
    verdict: severity === 'error' ? 'wrong' : 'warning',
    code,
    detail: message,
    fix,
    ...(cost && { cost }),
  }
}

export const warning: (code: CodeOf<'warning'>, detail: string, cost?: Cost) => CheckResult = finding
export const wrong: (code: CodeOf<'error'>, detail: string, cost?: Cost) => CheckResult = finding
