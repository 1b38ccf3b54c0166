import type { KeyPair } from '../../base/core/credentials.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { TokenUsage } from './join-token.ts'
import type { SecretHash } from './secret-hash.ts'
import { jsonHash } from './stable-json.ts'

/**
 * A Lamport timestamp (Lamport 1978), with the server name as tie-breaker. All servers order writes identically,
 * regardless of their wall clocks.
 */
export interface Stamp {
  readonly clock: number
  readonly by: string
}

/** A stored join token. */
export interface TokenEntry {
  readonly usage: TokenUsage
  /** Hash of the secret, or undefined once the token is deleted. Deletion is permanent. */
  readonly secret: SecretHash | undefined
  readonly description: string
  /** Unix times of creation and expiry. A token without `expiresMs` never expires. */
  readonly createdMs: number
  readonly expiresMs: number | undefined
}

/** Binds a node name to the first machine that joined with it. */
export interface NodeEntry {
  readonly password: SecretHash
  readonly peerId: PeerId
  readonly role: 'agent' | 'server'
  /** The node's p2p endpoints, as `address:port`. */
  readonly p2p: readonly string[]
  /** Timestamp of the last update. `bound` is the timestamp of the original binding. */
  readonly stamp: Stamp
  readonly bound: Stamp
  /** Incremented when a released name is bound again. The higher generation wins a merge. */
  readonly generation: number
  /** Whether the name has been released for reuse. */
  readonly free: boolean
  /** Previous identities of this name, oldest first. Absent in entries written by older releases. */
  readonly earlier?: readonly PeerId[]
  /** ID of the token used for the latest join. Absent in entries written by older releases. */
  readonly tokenId?: string | undefined
}

export interface ServerEntry {
  /** The server's URLs, as `https://address:port`. Empty if the server has been removed. */
  readonly urls: readonly string[]
  readonly stamp: Stamp
  /** Identity that the server proves to other servers. Absent in entries written by older releases. */
  readonly peerId?: PeerId
  /** Additional host names of the server (`supervisor.names`). */
  readonly names?: readonly string[]
}

/** Cluster-wide settings from one server's configuration. The most recently changed entry applies to all nodes. */
export interface SettingsEntry {
  readonly embeddedRegistry: boolean
  readonly stamp: Stamp
}

/** A permanently revoked identity and the node name that it used. */
export interface RevocationEntry {
  readonly name: string
  readonly peerId: PeerId
  /** Revocation time, offset into the future while the name is blocked (see revocation-list.ts). */
  readonly revokedMs: number
  readonly reason: string
  /** The name's generation at revocation. Absent in entries written by older releases. */
  readonly generation?: number
  /** Signature by the server CA that was active when the entry was written (revocation-list.ts). */
  readonly signature: string
  readonly stamp: Stamp
}

/** The cluster's CAs and pre-shared keys. A merge always replaces this entry as a unit. */
export interface AuthorityEntry {
  /** The CAs that currently issue certificates. */
  readonly serverCa: KeyPair
  readonly clientCa: KeyPair
  /** The CA bundles that nodes trust. During a rotation, each contains the old and the new root. */
  readonly serverCaPem: string
  readonly clientCaPem: string
  /** Retired roots that tokens may still pin, with cross-certificates that link them to the current root (PEM). */
  readonly retiredServerCaPem?: string
  /** Hex-encoded pre-shared keys. The first is used for sending. */
  readonly keyring: readonly string[]
  /** The rotation in progress, if any (see rotation.ts). */
  readonly rotation: unknown
  readonly stamp: Stamp
}

/** The state that servers replicate. This type is also the format on disk and on the wire. */
export interface ClusterState {
  readonly format: 1
  readonly clock: number
  readonly authority: AuthorityEntry
  readonly tokens: Readonly<Record<string, TokenEntry>>
  readonly nodes: Readonly<Record<string, NodeEntry>>
  readonly servers: Readonly<Record<string, ServerEntry>>
  readonly settings: Readonly<Record<string, SettingsEntry>>
  /** Revocations by PeerId. */
  readonly revocations: Readonly<Record<string, RevocationEntry>>
}

/** Creates an initial state that contains only the CAs and pre-shared keys. */
export function emptyState(authority: Omit<AuthorityEntry, 'stamp' | 'rotation'>, by: string): ClusterState {
  return {
    format: 1,
    clock: 1,
    authority: { ...authority, rotation: undefined, stamp: { clock: 1, by } },
    tokens: {},
    nodes: {},
    servers: {},
    settings: {},
    revocations: {},
  }
}

/** Advances the Lamport clock for a write by server `by`. Returns the new state and the write's timestamp. */
export function nextStamp(state: ClusterState, by: string): { state: ClusterState; stamp: Stamp } {
  const clock = state.clock + 1
  return { state: { ...state, clock }, stamp: { clock, by } }
}

/** Whether timestamp `a` is later than `b`. This is a total order. */
export function isLater(a: Stamp, b: Stamp): boolean {
  return a.clock === b.clock ? a.by > b.by : a.clock > b.clock
}

/** Whether mirroring is enabled cluster-wide. The most recently changed setting wins, and the default is false. */
export function embeddedRegistryOf(state: ClusterState): boolean {
  let last: SettingsEntry | undefined
  for (const entry of Object.values(state.settings)) {
    if (last === undefined || isLater(entry.stamp, last.stamp)) last = entry
  }
  return last?.embeddedRegistry ?? false
}

/** Whether an identity is permanently revoked. */
export function isRevoked(state: ClusterState, peerId: string): boolean {
  return Object.hasOwn(state.revocations, peerId)
}

/**
 * Whether a name is closed: its node was revoked and the name has not been released since. No identity can join with a
 * closed name. A server with a closed name is neither advertised to nodes nor trusted by other servers.
 */
export function isClosedName(state: ClusterState, name: string): boolean {
  const node = Object.hasOwn(state.nodes, name) ? state.nodes[name] : undefined
  if (node === undefined || node.free) return false
  if (isRevoked(state, node.peerId)) return true
  // Also match by name, because older releases allowed a revoked node to rejoin with a new identity.
  return Object.values(state.revocations).some(
    (entry) => entry.name === name && (entry.generation ?? 1) === node.generation,
  )
}

/** Hashes the state for comparison, ignoring its Lamport clock. */
export function stateHash(state: ClusterState): string {
  return jsonHash({ ...state, clock: 0 })
}
