// lib/cluster/trust implements cluster authentication: certificates, pre-shared keys (PSKs), join tokens, revocation and key
// rotation. Each node has an Ed25519 identity, which an attestation binds to its serving certificate (attestation.ts).
// Servers replicate the state defined in cluster-state.ts. This file loads and validates a node's credentials.

import { existsSync } from 'node:fs'
import type { TrustFiles } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import {
  checkIdentity,
  checkKeyPair,
  checkServingNames,
  keyPairOf,
  type TrustText,
} from './credential-checks.ts'
import { parseKeyring } from './keyring.ts'
import { readRevocations } from './revocation-list.ts'
import { readTrustText } from './text.ts'

/** Contents of a node's trust files. Only the revocation list is optional. */
export type TrustTexts = Readonly<Record<Exclude<keyof TrustFiles, 'revocations'>, TrustText>> & {
  readonly revocations?: TrustText | undefined
}

/**
 * Reads and validates a node's keys and certificates, stopping at the first error. Writes nothing. Certificates from an
 * external PKI are supported, including RSA or EC keys and intermediates.
 * @param nodeName must appear in the serving certificate, because peers verify it
 * @param nowMs Unix time
 * @throws StarlingError TRUST_FILE_UNSAFE, TRUST_FILE_INVALID, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export async function loadCredentials(
  files: TrustFiles,
  nodeName: string,
  nowMs: number,
): Promise<CredentialSet> {
  const open = (file: string, what: string, isForContainerd = false) =>
    readTrustText(file, { what, secret: false, isForContainerd })
  const secret = (file: string, what: string, isForContainerd = false) =>
    readTrustText(file, { what, secret: true, isForContainerd })
  const { revocations } = files
  const texts: TrustTexts = {
    psk: await secret(files.psk, 'the PSK'),
    identity: await secret(files.identity, 'the identity key'),
    servingKey: await secret(files.servingKey, 'the serving key'),
    servingCert: await open(files.servingCert, 'the serving certificate'),
    serverCa: await open(files.serverCa, 'the server CA', true),
    clientKey: await secret(files.clientKey, 'the client key', true),
    clientCert: await open(files.clientCert, 'the client certificate', true),
    clientCa: await open(files.clientCa, 'the client CA'),
    revocations:
      revocations !== undefined && existsSync(revocations)
        ? await open(revocations, 'the revocation list')
        : undefined,
  }
  return checkCredentials(texts, nodeName, nowMs)
}

/**
 * Validates credentials that are already in memory.
 * @throws StarlingError TRUST_FILE_INVALID, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export function checkCredentials(texts: TrustTexts, nodeName: string, nowMs: number): CredentialSet {
  const { psk, identity, servingCert, servingKey, serverCa, clientCert, clientKey, clientCa } = texts
  const keyring = parseKeyring(psk.text, psk.file)
  const { peerId, publicKey, privateKey } = checkIdentity(identity)
  const leaf = checkKeyPair({ kind: 'serving', key: servingKey, cert: servingCert, ca: serverCa }, nowMs)
  checkServingNames(servingCert.file, leaf, { name: nodeName, peerId, identityFile: identity.file })
  checkKeyPair({ kind: 'client', key: clientKey, cert: clientCert, ca: clientCa }, nowMs)
  const { revocations } = texts
  return {
    nodeName,
    peerId,
    identityPublicKey: publicKey,
    identityPrivateKey: privateKey,
    serverCaPem: serverCa.text,
    clientCaPem: clientCa.text,
    serving: keyPairOf(servingCert, servingKey),
    client: keyPairOf(clientCert, clientKey),
    keyring,
    ...(revocations && {
      revocations: readRevocations(revocations.text, serverCa.text, revocations.file),
    }),
  }
}

/** Compares credentials as JSON. This ignores the private identity key, which never changes. */
export function isSameCredentials(a: CredentialSet, b: CredentialSet): boolean {
  return JSON.stringify(a) === JSON.stringify(b)
}
