import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'

type Status = Pick<StatusView, 'problemDetails'>

/** The code of each problem in a status. */
export const problemCodesOf = ({ problemDetails = [] }: Status): ProblemCode[] =>
  problemDetails.map(({ code }) => code)

/** The messages of the problems with this code, one per line, for assertions on the values in them. Empty if there are none. */
export const problemText = ({ problemDetails = [] }: Status, code: ProblemCode): string =>
  problemDetails.flatMap((problem) => (problem.code === code ? problem.message : [])).join('\n')

/** Whether a problem has this code, and names all of `values`. */
export const hasProblem = (
  { problemDetails = [] }: Status,
  code: ProblemCode,
  ...values: string[]
): boolean =>
  problemDetails.some(
    (problem) => problem.code === code && values.every((value) => problem.message.includes(value)),
  )

/** Formats a check line as its code, or `ok`, followed by its detail. A pattern then needs only the code and values. */
export const codedLine = (line: Pick<CheckLine, 'code' | 'detail'> | undefined): string =>
  line === undefined ? '' : `${line.code ?? 'ok'} ${line.detail}`
