import { X509Certificate } from 'node:crypto'
import { certificateKeyHashOf, readCertificates } from './certificate-chain.ts'
import { type ClusterState, embeddedRegistryOf, isClosedName } from './cluster-state.ts'
import { latestOf, type SignedRevocation } from './revocation-list.ts'
import { type Rotation, rotationOf } from './rotation.ts'
import { jsonHash } from './stable-json.ts'

/** Progress of a key rotation, as reported to nodes. */
export type RotationView = Pick<Rotation, 'kind' | 'stage' | 'back'>

/** The part of the cluster state that nodes receive. It includes the PSKs, so send it only to authenticated nodes. */
export interface ClusterView {
  readonly embeddedRegistry: boolean
  readonly serverCaPem: string
  readonly clientCaPem: string
  /** Hex-encoded pre-shared keys. The first is used for sending. */
  readonly keyring: readonly string[]
  readonly servers: readonly { readonly name: string; readonly urls: readonly string[] }[]
  readonly revocations: readonly SignedRevocation[]
  /** The rotation in progress, if any. */
  readonly rotation?: RotationView
  /** Key hashes of the active CAs (see `signerOf`). Nodes renew certificates issued by any other CA. */
  readonly signers: { readonly server: string; readonly client: string }
}

const byText = (a: string, b: string) => (a < b ? -1 : a > b ? 1 : 0)

export function viewOf(state: ClusterState): ClusterView {
  const { serverCa, clientCa, serverCaPem, clientCaPem, keyring } = state.authority
  return {
    embeddedRegistry: embeddedRegistryOf(state),
    serverCaPem,
    clientCaPem,
    keyring,
    servers: Object.entries(state.servers)
      .filter(([name]) => !isClosedName(state, name))
      .map(([name, { urls }]) => ({ name, urls }))
      .sort((a, b) => byText(a.name, b.name)),
    revocations: latestOf(Object.values(state.revocations))
      .map(({ name, peerId, revokedMs, signature }) => ({ name, peerId, revokedMs, signature }))
      .sort((a, b) => byText(a.peerId, b.peerId)),
    ...rotationViewOf(state),
    signers: { server: signerOf(serverCa.certPem), client: signerOf(clientCa.certPem) },
  }
}

function rotationViewOf(state: ClusterState): { readonly rotation?: RotationView } {
  const rotation = rotationOf(state)
  if (rotation === undefined) return {}
  const { kind, stage, back } = rotation
  return { rotation: { kind, stage, back } }
}

/** Identifies a CA by the first 32 hex digits of the SHA-256 hash of its SubjectPublicKeyInfo. */
export function signerOf(caPem: string): string {
  return Buffer.from(certificateKeyHashOf(caPem)).toString('hex').slice(0, 32)
}

/** Whether a certificate is signed by the CA in the bundle whose key hash is `signer`. */
export function isSignedBy(certPem: string, bundlePem: string, signer: string): boolean {
  const certificate = new X509Certificate(certPem)
  return readCertificates(bundlePem).some(
    (ca) => certificate.verify(ca.publicKey) && signerOf(ca.toString()) === signer,
  )
}

/** Derives the revision from the view's content, so that it stays valid when a node fails over to another server. */
export function revisionOf(view: ClusterView): string {
  return jsonHash(view).slice(0, 32)
}
