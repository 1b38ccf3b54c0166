// Groups the problems that repeat each other.

/** @typedef {{ readonly summary: string, readonly cause: string }} Finding */

const maxGroups = 5

/**
 * Groups the reports of one problem code, so that each text appears once. The reports of a group have the same summary, unless
 * several summaries have one cause.
 * @template {Finding} T
 * @param {readonly T[]} reports
 * @returns {{ groups: T[][], others: T[] }} the first groups, and the reports of all further ones
 */
export function groupProblems(reports) {
  const byCause = [...Map.groupBy(reports, ({ cause }) => cause).values()]
  const shared = new Set(
    byCause.flatMap((same) => (same.some(({ summary }) => summary !== same[0]?.summary) ? same : [])),
  )
  const groups = [
    ...Map.groupBy(reports, (one) =>
      shared.has(one) ? `cause ${one.cause}` : `summary ${one.summary}`,
    ).values(),
  ]
  return { groups: groups.slice(0, maxGroups), others: groups.slice(maxGroups).flat() }
}

/** @param {{ readonly pods?: readonly { readonly namespace: string, readonly name: string }[] }} problem */
export const podsOf = ({ pods = [] }) => pods.map(({ namespace, name }) => `${namespace}/${name}`)
