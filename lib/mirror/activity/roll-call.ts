// A roll call compares the members with the nodes that should exist. Only the difference is kept and sent to peers,
// so its size does not depend on the size of the cluster.

import { advice } from '../../base/core/advice.ts'
import { type ExpectedNode, isReachable, type Member } from '../../base/core/peer.ts'
import { type Problem, problem } from '../../base/core/problems.ts'

/** Without a roll call, a dead member is reported for this long. After that, it was probably removed on purpose. */
const missingForMs = 12 * 3_600_000
/** The node that takes a roll call may learn of a failure this much later than another node. */
const gossipDelayMs = 10_000
const maxProblems = 4

export interface MissingNode {
  readonly name: string
  /** How long it had been missing at the time of the roll call. */
  readonly forMs: number
}

export interface RollCall {
  /** The origin of the expected nodes, such as a Kubernetes Service. */
  readonly source: string
  readonly expected: number
  /** The expected nodes that were not live members, the longest absence first. */
  readonly missing: readonly MissingNode[]
  /** The number of further missing nodes, whose names did not fit into the message. */
  readonly unnamed: number
}

export interface DatedRollCall extends RollCall {
  /** When this node took or received it, by its own wall clock. */
  readonly atMs: number
}

/** Finds the expected nodes that are not live. A member with a custom name is recognized by its address. */
export function findMissing(
  expected: readonly ExpectedNode[],
  members: readonly Member[],
  previous: DatedRollCall | undefined,
  nowMs: number,
): MissingNode[] {
  const names = new Set(expected.map(({ name }) => name))
  const live = members.filter(({ state }) => isReachable(state)).map(({ record }) => record)
  const present = new Set(
    live.flatMap(({ name, p2p }) => (names.has(name) ? name : p2p.map(({ host }) => host))),
  )
  const sinceMs = new Map(previous?.missing.map(({ name, forMs }) => [name, previous.atMs - forMs]))
  return expected
    .filter(({ name, addresses }) => ![name, ...addresses].some((key) => present.has(key)))
    .map(({ name }) => ({ name, forMs: Math.max(0, Math.round(nowMs - (sinceMs.get(name) ?? nowMs))) }))
    .sort((a, b) => b.forMs - a.forMs)
}

/** The missing nodes that have not joined since the roll call. */
export function stillMissing(rollCall: RollCall | undefined, members: readonly Member[]): MissingNode[] {
  if (rollCall === undefined || rollCall.missing.length === 0) return []
  const live = new Set(members.flatMap(({ state, record }) => (isReachable(state) ? record.name : [])))
  return rollCall.missing.filter(({ name }) => !live.has(name))
}

/** Whether a member is dead, and a later roll call did not expect it. */
export function isRemoved({ state, sinceMs, record }: Member, rollCall: DatedRollCall | undefined): boolean {
  if (state !== 'dead' || rollCall?.unnamed !== 0) return false
  return sinceMs + gossipDelayMs < rollCall.atMs && !rollCall.missing.some(({ name }) => name === record.name)
}

/** Whether a member is stalled, or failed recently and was not removed. */
export function isDown(member: Member, nowMs: number, rollCall?: DatedRollCall): boolean {
  const { state, sinceMs } = member
  return (
    state === 'stalled' ||
    (state === 'dead' && nowMs - sinceMs < missingForMs && !isRemoved(member, rollCall))
  )
}

export function missingProblem({ name }: MissingNode): Problem {
  return problem(
    'NODE_MISSING',
    `${name} is missing: it has a Starling pod, but is not a live cluster member`,
  )
}

/** Returns a limited number of problems for these nodes and `unnamed` others. */
export function missingProblems(missing: readonly MissingNode[], unnamed = 0): Problem[] {
  const problems = missing.slice(0, maxProblems).map(missingProblem)
  const more = missing.length - problems.length + unnamed
  const rest = `further missing nodes: ${more}; list them with ${advice.command('status --cluster')}`
  return more === 0 ? problems : [...problems, problem('NODE_MISSING', rest)]
}
