import { X509Certificate } from 'node:crypto'
import { type PeerId, peerIdFromPublicKey, publicKeySizeBytes } from '../../base/core/peer-id.ts'
import type { Clock } from '../../base/core/ports.ts'
import { peerUriPrefix } from '../trust/attestation.ts'
import { certifyClient, certifyServing, servingHosts, type Validity } from '../trust/certificates.ts'
import type { AuthorityEntry } from '../trust/cluster-state.ts'
import { JoinRefusedError } from '../trust/join-refusal.ts'
import { verifyRequests } from '../trust/key-proof.ts'
import { backdateMs } from '../trust/revocation-list.ts'
import { checkSigningRequest } from '../trust/signing-request.ts'
import type { KeyProof } from './api.ts'

/** Returns the validity period for a new certificate, capped at the CA's expiry. */
export function validityUnder(caPem: string, lifetimeMs: number, clock: Clock): Validity {
  const nowMs = clock.wallMs()
  const notAfterMs = Math.min(nowMs + lifetimeMs, new X509Certificate(caPem).validToDate.getTime())
  const notBeforeMs = nowMs - Math.min(backdateMs, lifetimeMs / 10)
  return { notBeforeMs, notAfterMs }
}

/**
 * Verifies the signature over the signing requests and returns the signer's PeerId.
 * @throws JoinRefusedError `identity`
 */
export function provedPeerId(nodeName: string, proof: KeyProof): PeerId {
  const publicKey = Buffer.from(proof.publicKey, 'base64')
  const { servingRequest, clientRequest, signature } = proof
  const requests = { nodeName, servingRequest, clientRequest }
  if (publicKey.length !== publicKeySizeBytes || !verifyRequests(requests, publicKey, signature)) {
    throw new JoinRefusedError('identity', "the signing requests are not signed by the node's identity key")
  }
  return peerIdFromPublicKey(publicKey)
}

/**
 * Issues a node's serving and client certificates. The keys come from the signing requests, and the names from `node`.
 * Validity starts no earlier than `earliestMs`.
 * @throws JoinRefusedError if a signing request is invalid
 */
export async function issueForNode(
  authority: AuthorityEntry,
  node: { readonly name: string; readonly peerId: PeerId; readonly addresses: readonly string[] },
  proof: KeyProof,
  terms: { readonly lifetimeMs: number; readonly earliestMs: number; readonly clock: Clock },
): Promise<{ servingCertificate: string; clientCertificate: string }> {
  const { name, peerId, addresses } = node
  const subject = { nodeName: name, peerId, addresses }
  const hosts = servingHosts(subject).flatMap((host) => [`dns:${host}`, `ip:${host}`])
  const allowed = new Set([...hosts, `uri:${peerUriPrefix}${peerId}`])
  const servingKey = await checkSigningRequest(proof.servingRequest, { nodeName: name, allowed })
  const clientKey = await checkSigningRequest(proof.clientRequest, { nodeName: name, allowed: new Set() })
  const { serverCa, clientCa } = authority
  const termsUnder = (caPem: string) => {
    const { notBeforeMs, ...rest } = validityUnder(caPem, terms.lifetimeMs, terms.clock)
    return { ...rest, notBeforeMs: Math.max(notBeforeMs, terms.earliestMs) }
  }
  return {
    servingCertificate: await certifyServing(serverCa, subject, servingKey, termsUnder(serverCa.certPem)),
    clientCertificate: await certifyClient(clientCa, name, clientKey, termsUnder(clientCa.certPem), {
      peerId,
    }),
  }
}
