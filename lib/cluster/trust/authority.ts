import { createPrivateKey, randomBytes, type X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import type { KeyPair } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { readCertificates, subjectOf } from './certificate-chain.ts'
import {
  issueClientCertificate,
  issueServingCertificate,
  makeClusterRoots,
  type ServingSubject,
  type Validity,
} from './certificates.ts'
import { checkCaBundle } from './credential-checks.ts'
import { exists, writeFolder } from './folder.ts'
import { formatKeyring, makePsk, minPskSizeBytes, parseKeyring } from './keyring.ts'
import { readTrustText } from './text.ts'

/** The CAs and PSK of a cluster that uses static files instead of servers. */
export interface FileAuthority {
  readonly serverCa: KeyPair
  readonly clientCa: KeyPair
  /** Text of the PSK file. */
  readonly psk: string
  /** Unix time at which the first of the two CAs expires. */
  readonly notAfterMs: number
}

export const authorityFolder = 'ca'

/** File contents of a CA directory, by file name. */
export type AuthorityFiles = Readonly<
  Record<'server-ca.crt' | 'server-ca.key' | 'client-ca.crt' | 'client-ca.key' | 'psk', string>
>

/** Issues a serving and a client certificate for a node, each with a new key. */
export async function issueNodeCertificates(
  { serverCa, clientCa }: Pick<FileAuthority, 'serverCa' | 'clientCa'>,
  subject: ServingSubject & { readonly peerId: PeerId },
  validity: Validity,
): Promise<{ readonly serving: KeyPair; readonly client: KeyPair }> {
  const { nodeName, peerId } = subject
  return {
    serving: await issueServingCertificate(serverCa, subject, validity),
    client: await issueClientCertificate(clientCa, nodeName, validity, { peerId }),
  }
}

/**
 * Reads DIR/ca, creating it first if it does not exist.
 * @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH, DISK_FULL
 */
export async function openAuthority(
  dir: string,
  terms: Validity & { readonly nowMs: number },
): Promise<{ authority: FileAuthority; created: boolean }> {
  const created = !(await exists(join(dir, authorityFolder)))
  if (created) {
    const files = Object.entries(await makeAuthorityFiles(terms))
    const content = files.map(([name, text]) => [name, { text, secret: !name.endsWith('.crt') }])
    await writeFolder(dir, authorityFolder, Object.fromEntries(content))
  }
  return { authority: await readAuthority(join(dir, authorityFolder), terms.nowMs), created }
}

/** Generates the files of a new CA directory: both CAs, their keys and a PSK. */
export async function makeAuthorityFiles(validity: Validity): Promise<AuthorityFiles> {
  const { serverCa, clientCa } = await makeClusterRoots(validity)
  return {
    'server-ca.crt': serverCa.certPem,
    'server-ca.key': serverCa.keyPem,
    'client-ca.crt': clientCa.certPem,
    'client-ca.key': clientCa.keyPem,
    psk: formatKeyring([makePsk(randomBytes(minPskSizeBytes))]),
  }
}

/** Reads and validates a CA directory. Throws the same errors as `openAuthority`. */
export async function readAuthority(dir: string, nowMs: number): Promise<FileAuthority> {
  const server = await readCa(dir, 'server', nowMs)
  const client = await readCa(dir, 'client', nowMs)
  const psk = await readTrustText(join(dir, 'psk'), { what: 'the cluster PSK', secret: true })
  parseKeyring(psk.text, psk.file)
  return {
    serverCa: server.pair,
    clientCa: client.pair,
    psk: psk.text,
    notAfterMs: Math.min(server.notAfterMs, client.notAfterMs),
  }
}

async function readCa(
  dir: string,
  kind: 'server' | 'client',
  nowMs: number,
): Promise<{ pair: KeyPair; notAfterMs: number }> {
  const cert = await readTrustText(join(dir, `${kind}-ca.crt`), { what: `the ${kind} CA`, secret: false })
  const key = await readTrustText(join(dir, `${kind}-ca.key`), { what: `the ${kind} CA's key`, secret: true })
  checkCaBundle(cert)
  const issuer = readCertificates(cert.text)[0] as X509Certificate
  const fail = (code: 'CERTIFICATE_MISMATCH' | 'CERTIFICATE_EXPIRED', message: string, hint: string) =>
    new StarlingError(code, `the ${kind} CA ${JSON.stringify(subjectOf(issuer))} ${message}`, {
      hint,
      position: { file: cert.file },
    })
  if (!matches(issuer, key.text, key.file)) {
    throw fail(
      'CERTIFICATE_MISMATCH',
      `does not match the key ${key.file}`,
      'restore the matching certificate and key',
    )
  }
  const notAfterMs = issuer.validToDate.getTime()
  if (nowMs >= notAfterMs || nowMs < issuer.validFromDate.getTime()) {
    const period = `is valid from ${issuer.validFromDate.toISOString()} to ${issuer.validToDate.toISOString()}`
    throw fail(
      'CERTIFICATE_EXPIRED',
      period,
      'correct the system clock, or create a new CA in another directory',
    )
  }
  return { pair: { certPem: cert.text, keyPem: key.text }, notAfterMs }
}

function matches(issuer: X509Certificate, keyPem: string, file: string): boolean {
  try {
    return issuer.checkPrivateKey(createPrivateKey(keyPem))
  } catch (cause) {
    throw new StarlingError('TRUST_FILE_INVALID', 'the key cannot be read', {
      hint: 'expected a key in PEM without a passphrase',
      position: { file },
      cause,
    })
  }
}
