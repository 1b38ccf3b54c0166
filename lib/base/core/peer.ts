import type { PeerId } from './peer-id.ts'

/** An IP address (never a name) with a port. IPv6 addresses are written without brackets. */
export interface Endpoint {
  readonly host: string
  readonly port: number
}

export function isLoopback(host: string): boolean {
  return host === '::1' || host.startsWith('127.')
}

/** A listener on `::` also accepts IPv4 by default, and would conflict with `0.0.0.0` on the same port. */
export function needsIpv6Only(endpoint: Endpoint, all: readonly Endpoint[]): boolean {
  return (
    endpoint.host.includes(':') &&
    all.some((other) => !other.host.includes(':') && other.port === endpoint.port)
  )
}

/** An address of the registry API. `plain` means HTTP without certificates, on loopback only. */
export interface RegistryEndpoint extends Endpoint {
  readonly plain?: boolean
}

export function formatEndpoint(endpoint: Endpoint): string {
  return endpoint.host.includes(':')
    ? `[${endpoint.host}]:${endpoint.port}`
    : `${endpoint.host}:${endpoint.port}`
}

/**
 * `host:port` or `[ipv6]:port`; the host may be a name. Undefined where the text is neither.
 */
export function parseHostPort(text: string): { host: string; port: number } | undefined {
  const match = /^(?:\[([0-9a-fA-F:.%]+)\]|([^:[\]/\s]+)):(\d{1,5})$/.exec(text)
  if (match === null) return undefined
  const host = match[1] ?? match[2] ?? ''
  const port = Number(match[3])
  return host.length <= 253 && port <= 65_535 ? { host, port } : undefined
}

/** A node's self-description, signed with its identity key. Peers store and forward it unchanged. */
export interface MemberRecord {
  readonly peerId: PeerId
  /** Increases with each of the node's records. The higher one wins. */
  readonly sequence: number
  readonly name: string
  /** The node's advertised endpoints. Datagrams and libp2p use the same addresses and port. */
  readonly p2p: readonly Endpoint[]
  /** Port of the registry API, on the addresses of `p2p`; 0 where it has none. */
  readonly registryPort: number
  readonly zone: string
  /** `agent` or `server`. */
  readonly role: string
  /** Version of Starling. */
  readonly version: string
  readonly registriesCount: number
  /** SHA-256 over the sorted names of the mirrored registries, joined by line feeds; 32 bytes. */
  readonly registriesHash: Uint8Array
  /** SHA-256 of the SubjectPublicKeyInfo of its serving certificate; 32 bytes. */
  readonly certificateKeyHash: Uint8Array
  /** The process start time in Unix milliseconds. */
  readonly startedMs: number
  /** Identifies its `private` setting in 16 hex digits. A record that would be too large omits this and the following fields. */
  readonly privateHash?: string
  /** A bit set of `memberFeatures`. */
  readonly features?: number
  /** The earliest known time at which the machine was running, in Unix milliseconds. */
  readonly createdMs?: number
}

/** Capabilities that peers must know of. The bits 1, 4, 64, 1024, 4096 and 8192 are reserved, because 0.15.0 always sets them. */
export const memberFeatures = {
  /** The node opens paired datagrams. */
  pairedDatagrams: 2,
} as const

/**
 * Whether to send this member paired datagrams. One that is not known to be alive may have returned in FIPS mode,
 * or another node may have its address.
 */
export function readsPairedDatagrams(member: Member | undefined): boolean {
  return member?.state === 'alive' && ((member.record.features ?? 0) & memberFeatures.pairedDatagrams) !== 0
}

/**
 * `alive`, `suspect` and `dead` are SWIM's states. `left` announced its departure, and `stalled` accepts connections
 * but does not respond.
 */
export type MemberState = 'alive' | 'suspect' | 'stalled' | 'dead' | 'left'

/** A member as the rest of the node sees it. */
export interface Member {
  readonly record: MemberRecord
  /** The member's addresses in order of preference, excluding any that belong to this node. */
  readonly endpoints: readonly Endpoint[]
  readonly state: MemberState
  readonly incarnation: number
  /** Wall clock, milliseconds since 1970, of the last change of state. */
  readonly sinceMs: number
  /** Smoothed round-trip time in milliseconds; undefined before the first answer. */
  readonly rttMs: number | undefined
  readonly self: boolean
}

/** A node that should be a member. */
export interface ExpectedNode {
  readonly name: string
  readonly addresses: readonly string[]
}

/** An external list of the nodes that should be members. */
export interface ExpectedNodes {
  /** Names the list. Only nodes with the same source share their results. */
  readonly source: string
  /** @throws if the complete list is unavailable */
  list(): Promise<readonly ExpectedNode[]>
}

/** A change of a member's state. `from` is undefined for a new member. */
export interface MemberChange {
  readonly member: Member
  readonly from: MemberState | undefined
}

/** May this member be asked for content now? */
export function isReachable(state: MemberState): boolean {
  return state === 'alive' || state === 'suspect'
}
