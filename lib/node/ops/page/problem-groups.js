// Splits the messages of problems, and groups those that repeat each other.

/**
 * @template T
 * @typedef {object} ProblemGroup messages of one code that differ at most in their summaries
 * @property {T[]} all
 * @property {string} rest the details that follow each summary, with their leading space
 * @property {{ what: string, reports: T[] }[]} cases the first summaries
 * @property {T[]} others the reports of further summaries
 */

const maxGroups = 5
const maxCases = 5

/**
 * Groups the reports of one problem code, so that each explanation appears once and each summary only with its own nodes.
 * @template {{ readonly message: string }} T
 * @param {readonly T[]} reports
 * @returns {{ groups: ProblemGroup<T>[], others: T[] }} the first groups, and the reports of all further ones
 */
export function groupProblems(reports) {
  const byRest = [...Map.groupBy(reports, ({ message }) => restOf(message))]
  const groups = byRest.slice(0, maxGroups).map(([rest, all]) => {
    const byWhat = [...Map.groupBy(all, ({ message }) => message.slice(0, endOfWhat(message)))]
    const cases = byWhat.slice(0, maxCases).map(([what, same]) => ({ what, reports: same }))
    return { all, rest, cases, others: byWhat.slice(maxCases).flatMap(([, same]) => same) }
  })
  return { groups, others: byRest.slice(maxGroups).flatMap(([, all]) => all) }
}

/**
 * Removes the fix from the end of a message, for a view that shows both.
 * @template {{ readonly message: string, readonly fix: string }} T
 * @param {T} report
 * @returns {T}
 */
export function withoutOwnFix(report) {
  const { message, fix } = report
  const end = `; ${fix}`.toLowerCase()
  return message.toLowerCase().endsWith(end) ? { ...report, message: message.slice(0, -end.length) } : report
}

/**
 * The distinct fixes of the summaries that are shown.
 * @param {readonly { reports: readonly { readonly fix: string }[] }[]} cases
 */
export const fixesOf = (cases) => [...new Set(cases.flatMap(({ reports }) => reports[0]?.fix ?? []))]

/** @param {string} message */
export const restOf = (message) => message.slice(endOfWhat(message))

/** @param {string} what */
export const withoutColon = (what) => what.replace(/[:;]$/, '')

/**
 * Returns the index after the first colon or semicolon outside parentheses.
 * @param {string} problem
 */
export function endOfWhat(problem) {
  let depth = 0
  for (let index = 0; index < problem.length; index++) {
    const [letter, next] = [problem[index], problem[index + 1]]
    if (letter === '(') depth += 1
    else if (letter === ')') depth -= 1
    else if (depth <= 0 && (letter === ':' || letter === ';') && next === ' ') return index + 1
  }
  return problem.length
}
