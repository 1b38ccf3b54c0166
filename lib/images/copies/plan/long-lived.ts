// An autoscaler removes the nodes that it has added, so a node's age predicts its remaining life.

/** A node of this age has outlasted the daily and weekly cycles of load. */
const provenAgeMs = 7 * 86_400_000

export interface AgedNode {
  /** See `MemberRecord.createdMs`. */
  readonly createdMs?: number | undefined
}

/**
 * Returns a test for nodes that are a week old, or half as old as the oldest of `nodes`. A node that passes once always does, so
 * no copy has to move later.
 */
export function longLivedAmong(nodes: readonly AgedNode[], wallMs: number): (node: AgedNode) => boolean {
  const ageOf = ({ createdMs = wallMs }: AgedNode) => Math.max(0, wallMs - createdMs)
  const oldestMs = nodes.reduce((oldest, node) => Math.max(oldest, ageOf(node)), 0)
  return (node) => ageOf(node) >= Math.min(provenAgeMs, oldestMs / 2)
}

/** Returns a test for the oldest of `nodes`. It does not depend on a clock, so all nodes agree on it. */
export function oldestAmong(nodes: readonly AgedNode[]): (node: AgedNode) => boolean {
  const firstMs = nodes.reduce((first, { createdMs = first }) => Math.min(first, createdMs), Infinity)
  return ({ createdMs }) => createdMs === firstMs
}

/** Lets an absent node restart, or a partition heal, before the number of copies is corrected. */
export const absenceMs = 180_000
