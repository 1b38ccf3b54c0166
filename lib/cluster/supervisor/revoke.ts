import { X509Certificate } from 'node:crypto'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import {
  identitiesOf,
  serverOf,
  withoutForgottenServers,
  withoutNode,
  withServer,
} from '../trust/cluster-changes.ts'
import { type ClusterState, isClosedName, nextStamp, type RevocationEntry } from '../trust/cluster-state.ts'
import {
  backdateMs,
  closedSince,
  isClosed,
  isSignedBy,
  maxRevocations,
  revokedAtMs,
  signRevocation,
} from '../trust/revocation-list.ts'
import { rotationOf } from '../trust/rotation.ts'

/** The server that makes a state change, and the Unix time of the change. */
export interface Author {
  readonly nowMs: number
  readonly by: string
}

/**
 * Permanently revokes the identities that have used a name, and blocks the name until `starling node forget`.
 * @param lifetimeMs certificate lifetime
 * @returns undefined if the node is unknown or already revoked
 * @throws StarlingError REVOCATIONS_FULL
 */
export function withRevocation(
  state: ClusterState,
  name: string,
  { reason, lifetimeMs, nowMs, by }: Author & { readonly reason: string; readonly lifetimeMs: number },
): ClusterState | undefined {
  const node = Object.hasOwn(state.nodes, name) ? state.nodes[name] : undefined
  if (node === undefined || isClosedName(state, name)) return undefined
  const { state: next, stamp } = nextStamp(state, by)
  // If the name was released, bind it to its last owner again so that it can be blocked.
  const taken = { ...node, free: false, generation: node.generation + 1, bound: stamp, stamp }
  const closed = node.free ? taken : node
  const { generation } = closed
  // Do not revoke a previous owner of the name that has since joined under another name.
  const isElsewhere = (peerId: PeerId) =>
    Object.entries(state.nodes).some(([other, entry]) => {
      return other !== name && !entry.free && entry.peerId === peerId
    })
  const identities = identitiesOf(node).filter((peerId) => peerId === node.peerId || !isElsewhere(peerId))
  const entries = identities.map((peerId): RevocationEntry => {
    return { name, peerId, revokedMs: closedSince(nowMs), reason, generation, signature: '', stamp }
  })
  const after = withSignedEntries({ ...next, nodes: { ...next.nodes, [name]: closed } }, entries, by)
  checkCapacity(after, neededSinceMs(state, nowMs - lifetimeMs))
  return after
}

/** A join token that is still valid. */
export interface KnownToken {
  readonly id: string
  readonly description: string
}

/**
 * Returns the valid tokens that a node may know: its join token for an agent, or all tokens for a server, which sees
 * the tokens of joining nodes. Returns undefined if the node joined under a release that did not record the token.
 */
export function tokensKnownTo(
  { tokens, nodes }: ClusterState,
  name: string,
  nowMs: number,
): readonly KnownToken[] | undefined {
  const node = nodes[name]
  if (node?.role !== 'server' && node?.tokenId === undefined) return undefined
  return Object.entries(tokens)
    .filter(([id]) => node.role === 'server' || id === node.tokenId)
    .filter(
      ([, { secret, expiresMs }]) => secret !== undefined && nowMs < (expiresMs ?? Number.POSITIVE_INFINITY),
    )
    .map(([id, { description }]) => ({ id, description }))
}

/** Returns the Unix time at which the name was revoked, or undefined if it is not revoked. */
export function closedSinceMs(state: ClusterState, name: string): number | undefined {
  if (!isClosedName(state, name)) return undefined
  const peerId = state.nodes[name]?.peerId
  const entries = Object.values(state.revocations)
  return Math.max(
    ...entries.filter((entry) => entry.name === name || entry.peerId === peerId).map(revokedAtMs),
  )
}

/**
 * Returns the time before which revocations are obsolete, because the certificates have expired or their CA was
 * replaced.
 */
function neededSinceMs(state: ClusterState, oldestMs: number): number {
  if (rotationOf(state) !== undefined) return oldestMs
  const { validFromDate } = new X509Certificate(state.authority.clientCa.certPem)
  return Math.max(oldestMs, validFromDate.getTime() + backdateMs)
}

/** Nodes receive only the latest revocations. Throws if that would omit one whose certificates may still be valid. */
function checkCapacity(state: ClusterState, sinceMs: number): void {
  const needed = Object.values(state.revocations).filter((entry) => revokedAtMs(entry) >= sinceMs)
  if (needed.length <= maxRevocations) return
  throw new StarlingError('REVOCATIONS_FULL', `the revocation list is full (${maxRevocations} identities)`, {
    hint: 'run starling trust rotate-ca, which invalidates the revoked certificates and frees their entries',
  })
}

/**
 * Releases a name for use by another machine. Revoked identities and their earlier certificates stay revoked. A server
 * with this name loses its server role. Returns undefined if the name is not in use.
 */
export function withReleasedName(
  state: ClusterState,
  name: string,
  { nowMs, by }: Author,
): ClusterState | undefined {
  const next = withoutNode(state, name, by)
  // A server that never finished starting has no node entry.
  if (next === undefined) return serverOf(state, name) && withServer(state, name, { urls: [] }, by)
  const closed = Object.values(state.revocations).filter((entry) => entry.name === name && isClosed(entry))
  return withSignedEntries(
    next,
    closed.map((entry) => ({ ...entry, revokedMs: nowMs })),
    by,
  )
}

/**
 * Restores invariants after a change, including one merged from an older release. Servers whose names were released are
 * removed. Revocations are signed by the active CA, and their dates reflect whether the name is still blocked.
 */
export function reconcile(state: ClusterState, before: ClusterState, by: string): ClusterState {
  return reconcileRevocations(withoutForgottenServers(state, by), before, by)
}

function reconcileRevocations(state: ClusterState, before: ClusterState, by: string): ClusterState {
  const { serverCa } = state.authority
  const isSameCa = serverCa.certPem === before.authority.serverCa.certPem
  const wrong = Object.entries(state.revocations).flatMap(([peerId, entry]) => {
    const revokedMs = isClosedName(state, entry.name) ? closedSince(revokedAtMs(entry)) : revokedAtMs(entry)
    const isSigned = (isSameCa && before.revocations[peerId] === entry) || isSignedBy(entry, serverCa)
    return isSigned && revokedMs === entry.revokedMs ? [] : [{ ...entry, revokedMs }]
  })
  return wrong.length === 0 ? state : withSignedEntries(state, wrong, by)
}

function withSignedEntries(
  state: ClusterState,
  entries: readonly RevocationEntry[],
  by: string,
): ClusterState {
  const { state: next, stamp } = nextStamp(state, by)
  const { serverCa } = state.authority
  const signed = entries.map((entry) => [
    entry.peerId,
    { ...entry, ...signRevocation(entry, serverCa), stamp },
  ])
  return { ...next, revocations: { ...next.revocations, ...Object.fromEntries(signed) } }
}
