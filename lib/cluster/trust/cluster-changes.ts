import type { PeerId } from '../../base/core/peer-id.ts'
import {
  type ClusterState,
  embeddedRegistryOf,
  isClosedName,
  isLater,
  type NodeEntry,
  nextStamp,
  type ServerEntry,
  type TokenEntry,
} from './cluster-state.ts'
import { isNameOf } from './common-name.ts'
import { stableJson } from './stable-json.ts'

/** Maximum number of stored tokens, including deleted ones. */
export const maxTokens = 1_000
/** Maximum number of previous identities stored per node name. The most recent ones are kept. */
const maxEarlierIdentities = 16
/** How long an expired token remains listed. */
const tokenGraceMs = 7 * 86_400_000

/** Adds a token and removes tokens that expired more than `tokenGraceMs` ago. */
export function withToken(state: ClusterState, id: string, token: TokenEntry, nowMs: number): ClusterState {
  const kept = Object.entries(state.tokens).filter(
    ([, { expiresMs }]) => expiresMs === undefined || nowMs < expiresMs + tokenGraceMs,
  )
  return { ...state, tokens: { ...Object.fromEntries(kept), [id]: token } }
}

/** Permanently deletes a token, leaving a tombstone. Returns undefined if it is unknown or already deleted. */
export function withoutToken(state: ClusterState, id: string): ClusterState | undefined {
  const token = Object.hasOwn(state.tokens, id) ? state.tokens[id] : undefined
  if (token?.secret === undefined) return undefined
  return { ...state, tokens: { ...state.tokens, [id]: { ...token, secret: undefined } } }
}

/** Binds a node name to a machine, or updates the existing binding. */
export function withNode(
  state: ClusterState,
  name: string,
  facts: Pick<NodeEntry, 'password' | 'peerId' | 'role' | 'p2p' | 'tokenId'>,
  by: string,
): ClusterState {
  const { state: next, stamp } = nextStamp(state, by)
  const known = nodeOf(state, name)
  const before = Object.hasOwn(state.nodes, name) ? state.nodes[name] : undefined
  const generation = known === undefined ? (before?.generation ?? 0) + 1 : known.generation
  const others = identitiesOf(before).filter((peerId) => peerId !== facts.peerId)
  const entry: NodeEntry = {
    ...facts,
    generation,
    free: false,
    bound: known?.bound ?? stamp,
    stamp,
    ...(others.length === 0 ? {} : { earlier: others.slice(-maxEarlierIdentities) }),
  }
  return { ...next, nodes: { ...next.nodes, [name]: entry } }
}

/** Returns all known identities of a node name, with the current one last. */
export function identitiesOf(node: NodeEntry | undefined): readonly PeerId[] {
  return node === undefined ? [] : [...(node.earlier ?? []), node.peerId]
}

/** Releases a name so that another machine can join with it. Returns undefined if the name is not in use. */
export function withoutNode(state: ClusterState, name: string, by: string): ClusterState | undefined {
  const known = nodeOf(state, name)
  if (known === undefined) return undefined
  const { state: next, stamp } = nextStamp(state, by)
  return { ...next, nodes: { ...next.nodes, [name]: { ...known, free: true, p2p: [], stamp } } }
}

/** Returns the entry of the node that currently owns a name. */
export function nodeOf(state: ClusterState, name: string): NodeEntry | undefined {
  const entry = Object.hasOwn(state.nodes, name) ? state.nodes[name] : undefined
  return entry?.free === false ? entry : undefined
}

/** Resolves a node name, or its shortened certificate form, to the enrolled name. */
export function joinedNameOf(state: ClusterState, text: string): string {
  return Object.keys(state.nodes).find((name) => isNameOf(text, name)) ?? text
}

/** The details that a server publishes about itself. */
export type ServerFacts = Omit<ServerEntry, 'stamp'>

/** Records a server's URLs, identity and names. Returns the same state object if nothing changes. */
export function withServer(state: ClusterState, name: string, facts: ServerFacts, by: string): ClusterState {
  const known = Object.hasOwn(state.servers, name) ? state.servers[name] : undefined
  if (known !== undefined && stableJson({ ...known, stamp: undefined }) === stableJson(facts)) return state
  const { state: next, stamp } = nextStamp(state, by)
  return { ...next, servers: { ...next.servers, [name]: { ...facts, stamp } } }
}

/** Returns an active server's entry, or undefined if the server is unknown, revoked or forgotten. */
export function serverOf(state: ClusterState, name: string): ServerEntry | undefined {
  const entry = Object.hasOwn(state.servers, name) ? state.servers[name] : undefined
  return entry === undefined || entry.urls.length === 0 || isClosedName(state, name) ? undefined : entry
}

/** Returns the identity that an active server must prove. A stored entry without one has that of the server's node. */
export function identityOfServer(state: ClusterState, name: string): PeerId | undefined {
  const server = serverOf(state, name)
  return server && (server.peerId ?? nodeOf(state, name)?.peerId)
}

/**
 * Removes servers whose names were released after their last announcement. Returns the same object if there are none.
 */
export function withoutForgottenServers(state: ClusterState, by: string): ClusterState {
  const forgotten = Object.entries(state.servers).filter(([name, { urls, stamp }]) => {
    const node = Object.hasOwn(state.nodes, name) ? state.nodes[name] : undefined
    return urls.length > 0 && node?.free === true && isLater(node.stamp, stamp)
  })
  return forgotten.reduce((next, [name]) => withServer(next, name, { urls: [] }, by), state)
}

/**
 * Records the setting in server `by`'s configuration. Only an edit changes the cluster-wide value. A server that merely
 * joins or restarts with a different value does not override it.
 */
export function withSettings(state: ClusterState, embeddedRegistry: boolean, by: string): ClusterState {
  const previous = state.settings[by]
  if (previous?.embeddedRegistry === embeddedRegistry) return state
  const isFirst = Object.keys(state.settings).length === 0
  const { state: next, stamp } = nextStamp(state, by)
  const counts = previous !== undefined || isFirst || embeddedRegistry === embeddedRegistryOf(state)
  const entry = { embeddedRegistry, stamp: counts ? stamp : { clock: 0, by } }
  return { ...next, settings: { ...next.settings, [by]: entry } }
}
