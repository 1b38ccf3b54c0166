import { type ClusterState, isLater, type NodeEntry, type TokenEntry } from './cluster-state.ts'
import { stableJson } from './stable-json.ts'

/**
 * Merges the states of two servers. The merge is commutative, associative and idempotent, so servers converge
 * regardless of the order of updates.
 *
 * - Authority, servers and settings: the later timestamp wins.
 * - Tokens: entries are immutable except for deletion, which wins.
 * - Nodes: the higher generation wins, then a released name, then the earlier binding, then the later timestamp.
 * - Revocations: all are kept. For the same identity, the more recently signed entry wins.
 */
export function mergeStates(a: ClusterState, b: ClusterState): ClusterState {
  return {
    format: 1,
    clock: Math.max(a.clock, b.clock),
    authority: later(a.authority, b.authority),
    tokens: mergeRecords(a.tokens, b.tokens, mergeTokens),
    nodes: mergeRecords(a.nodes, b.nodes, mergeNodes),
    servers: mergeRecords(a.servers, b.servers, later),
    settings: mergeRecords(a.settings, b.settings, later),
    revocations: mergeRecords(a.revocations, b.revocations, later),
  }
}

function later<T extends { readonly stamp: Parameters<typeof isLater>[0] }>(a: T, b: T): T {
  if (isLater(a.stamp, b.stamp)) return a
  if (isLater(b.stamp, a.stamp)) return b
  return first(a, b)
}

/** Arbitrary but deterministic tie-breaker for conflicts that should not occur, such as equal timestamps. */
function first<T>(a: T, b: T): T {
  return stableJson(a) <= stableJson(b) ? a : b
}

function mergeTokens(a: TokenEntry, b: TokenEntry): TokenEntry {
  if (a.secret === undefined) return b.secret === undefined ? first(a, b) : a
  return b.secret === undefined ? b : first(a, b)
}

function mergeNodes(a: NodeEntry, b: NodeEntry): NodeEntry {
  if (a.generation !== b.generation) return a.generation > b.generation ? a : b
  if (a.free !== b.free) return a.free ? a : b
  const sameBinding = a.bound.clock === b.bound.clock && a.bound.by === b.bound.by
  if (!sameBinding) return isLater(a.bound, b.bound) ? b : a
  return later(a, b)
}

function mergeRecords<T>(
  a: Readonly<Record<string, T>>,
  b: Readonly<Record<string, T>>,
  merge: (a: T, b: T) => T,
): Readonly<Record<string, T>> {
  const merged = new Map(Object.entries(a))
  for (const [key, theirs] of Object.entries(b)) {
    const ours = merged.get(key)
    merged.set(key, ours === undefined ? theirs : merge(ours, theirs))
  }
  return Object.fromEntries(merged)
}
