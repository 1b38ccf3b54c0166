import type { KeyObject } from 'node:crypto'
import type { PeerId } from './peer-id.ts'
import type { Subscribable } from './ports.ts'

/** A certificate chain with its key, PEM. */
export interface KeyPair {
  readonly certPem: string
  readonly keyPem: string
}

/** A pre-shared key of 32 bytes or more, and its id: the first 4 bytes of the SHA-256 of the key, as hex. */
export interface Psk {
  readonly id: string
  readonly key: Uint8Array
}

/** The first key is used to send; all of them are accepted. */
export type Keyring = readonly [Psk, ...Psk[]]

/** A node that is rejected regardless of its credentials. */
export interface Revocation {
  readonly name: string
  readonly peerId: PeerId
  /**
   * Certificates for this name that were issued earlier are rejected. Unix milliseconds, far in the future while the
   * name is blocked.
   */
  readonly revokedMs: number
  /** The server CA's signature. Absent if the source is already trusted. */
  readonly signature?: string
}

/** A node's keys, certificates and revocations, validated when they were loaded. */
export interface CredentialSet {
  readonly nodeName: string
  readonly peerId: PeerId
  /** Raw 32 bytes of the Ed25519 public key. */
  readonly identityPublicKey: Uint8Array
  readonly identityPrivateKey: KeyObject
  readonly serverCaPem: string
  readonly clientCaPem: string
  readonly serving: KeyPair
  readonly client: KeyPair
  readonly keyring: Keyring
  readonly revocations?: readonly Revocation[]
  /** Accepts only certificates of kubelets. It is set for the CAs of Kubernetes, which also certify users and components. */
  readonly kubeletsOnly?: boolean
}

export type Credentials = Subscribable<CredentialSet>
