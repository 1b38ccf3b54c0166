import type { Revocation } from '../../base/core/credentials.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { ClusterState } from '../trust/cluster-state.ts'
import type { ClusterView } from '../trust/cluster-view.ts'
import type { Bearer } from '../trust/revocation-list.ts'

/** The caller, as identified by its client certificate. */
export interface SupervisorCaller extends Bearer {
  /** Name of the node or user that the certificate was issued to. */
  readonly name: string
  /** Whether the certificate has the server role. */
  readonly server: boolean
  /** IP address that the request came from. */
  readonly address: string
}

/** A node's public keys with proof of possession. The private keys never leave the node. */
export interface KeyProof {
  /** Ed25519 identity, 32 bytes in base64. */
  readonly publicKey: string
  /** Signature of the identity over the name and both requests, 64 bytes in base64. */
  readonly signature: string
  /** PKCS#10 signing request in PEM format. */
  readonly servingRequest: string
  readonly clientRequest: string
}

/** The addresses at which a node is reachable. */
export interface NodeAddresses {
  /** IP addresses to include in the certificate, in addition to the request's source address. */
  readonly addresses: readonly string[]
  /** The node's p2p endpoints, as `address:port`. */
  readonly p2p: readonly string[]
}

export interface JoinRequest extends KeyProof, NodeAddresses {
  readonly name: string
  /** `<id>.<key>` of a token. */
  readonly token: string
  /** Secret generated at the node's first start. It proves ownership of the node name. */
  readonly password: string
}

export type RenewRequest = KeyProof & NodeAddresses

/** The issued certificates and the current cluster view. */
export interface JoinAnswer extends WatchChange {
  readonly servingCertificate: string
  readonly clientCertificate: string
}

export interface WatchQuery {
  /** The last revision that the caller received. The request blocks until the revision changes. */
  readonly seen?: string
  /** The revision that the caller has applied. Servers treat it as an acknowledgement. */
  readonly applied?: string
}

export interface WatchChange {
  readonly revision: string
  readonly view: ClusterView
  /** Node names that are still revoked. */
  readonly revoked: readonly string[]
  /** A sample of p2p endpoints (`address:port`) for bootstrapping. */
  readonly peers: readonly string[]
}

/** Response to a watch. `view` and `revoked` are absent if nothing has changed. */
export type WatchAnswer =
  WatchChange | (Omit<WatchChange, 'view' | 'revoked'> & { readonly view?: undefined })

export interface ServerJoinRequest {
  readonly name: string
  readonly token: string
  readonly password: string
  /** URLs of the new server, as `https://address:port`. */
  readonly urls: readonly string[]
}

/** The cluster state, encrypted with the join token (lib/cluster/trust/state-encryption.ts). All fields are base64. */
export interface SealedAnswer {
  readonly salt: string
  readonly nonce: string
  readonly sealed: string
}

/** The revision that a node reports as applied. */
export interface Acknowledgement {
  readonly revision: string
  /** Unix time of the report, by the clock of the server that received it. */
  readonly heardMs: number
}

export interface StateAnswer {
  /** Opaque cursor to send with the next request to the same server. */
  readonly tag: string
  readonly state?: ClusterState
  /** Acknowledgements by node name. */
  readonly acknowledged: Readonly<Record<string, Acknowledgement>>
}

/** The operations served on port 9345. They throw JoinRefusedError to reject a request. */
export interface SupervisorApi {
  /** Returns the server CA roots and cross-signed certificates as PEM. Requires no authentication. */
  caBundle(): string
  /** Revoked nodes by PeerId. */
  revocations(): Readonly<Record<string, Revocation>>
  join(request: JoinRequest, address: string): Promise<JoinAnswer>
  renew(request: RenewRequest, caller: SupervisorCaller): Promise<JoinAnswer>
  /** Long-polls for a change for up to 25 seconds. Returns immediately when `signal` aborts. */
  watch(query: WatchQuery, caller: SupervisorCaller, signal: AbortSignal): Promise<WatchAnswer>
  /** @param identity the PeerId proved on this connection (identity-proof.ts), if any */
  joinServer(request: ServerJoinRequest, address: string, identity: PeerId | undefined): Promise<SealedAnswer>
  state(
    tag: string | undefined,
    caller: SupervisorCaller & { readonly identity: PeerId | undefined },
    signal: AbortSignal,
  ): Promise<StateAnswer>
  /** Returns metrics in Prometheus text format, or undefined if they are disabled. */
  metrics(caller: SupervisorCaller): Promise<string | undefined>
}
