import { X509Certificate } from 'node:crypto'
import { join } from 'node:path'
import type { KeyPair } from '../../base/core/credentials.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { replaceFile, syncFolder } from '../../base/system/replace-file.ts'
import { loopbackNames, peerIdsNamedBy } from './attestation.ts'
import { authorityFolder, readAuthority } from './authority.ts'
import { extensionsOf, readCertificates } from './certificate-chain.ts'
import { certifyClient, certifyServing, spkiOf } from './certificates.ts'
import { bearerNameOf } from './common-name.ts'
import { exists, folderError } from './folder.ts'
import { checkDays, defaultTrustDays, type TrustNode } from './init.ts'
import { backdateMs } from './revocation-list.ts'
import { readTrustText } from './text.ts'

const dayMs = 86_400_000

export interface RenewTrustOptions {
  /** The directory created by `initTrust`. */
  readonly dir: string
  /** Nodes to renew. A node listed without addresses keeps the addresses in its current certificate. */
  readonly nodes: readonly TrustNode[]
  readonly days?: number
  readonly nowMs?: number
}

export interface RenewTrustResult {
  readonly nodes: readonly {
    readonly name: string
    /** Paths of the renewed files, which must be copied to the node. */
    readonly files: readonly string[]
  }[]
  /** Unix time at which the new certificates expire. */
  readonly notAfterMs: number
}

/**
 * Issues new certificates for the nodes' existing keys, without reading or writing the nodes' private keys. Each file
 * is replaced atomically, and any mix of old and new files works.
 * @throws StarlingError USAGE, TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH,
 * DISK_FULL
 */
export async function renewTrust(options: RenewTrustOptions): Promise<RenewTrustResult> {
  const { dir, nodes, days = defaultTrustDays, nowMs = Date.now() } = options
  checkDays(days)
  if (!(await exists(join(dir, authorityFolder)))) {
    throw new StarlingError('USAGE', `${dir} has no CA to issue certificates with`, {
      hint: 'set --dir to the directory created by starling trust init; nodes that joined a server renew automatically',
    })
  }
  const authority = await readAuthority(join(dir, authorityFolder), nowMs)
  const notAfterMs = Math.min(nowMs + days * dayMs, authority.notAfterMs)
  const validity = { notBeforeMs: nowMs - backdateMs, notAfterMs }
  const renewed: { name: string; files: string[]; texts: string[] }[] = []
  for (const { name, addresses } of nodes) {
    if (!(await exists(join(dir, name)))) {
      throw new StarlingError('USAGE', `${join(dir, name)} does not exist`, {
        reason: 'missing',
        hint: `create it with starling trust init --dir ${dir} --node ${name}=ADDRESS`,
      })
    }
    const files = ['serving.crt', 'client.crt'].map((file) => join(dir, name, file))
    const [serving, client] = (await Promise.all(
      files.map((file, index) => readOwn(file, index === 0 ? authority.serverCa : authority.clientCa)),
    )) as [X509Certificate, X509Certificate]
    const peerId = peerIdsNamedBy(serving)[0] as PeerId | undefined
    const nodeName = bearerNameOf(serving)
    const subject = { nodeName, addresses: addresses.length > 0 ? addresses : addressesOf(serving), peerId }
    renewed.push({
      name,
      files,
      texts: [
        await certifyServing(authority.serverCa, subject, spkiOf(serving.publicKey), validity),
        await certifyClient(authority.clientCa, nodeName, spkiOf(client.publicKey), validity, { peerId }),
      ],
    })
  }
  for (const { name, files, texts } of renewed) {
    try {
      for (const [index, file] of files.entries()) await replaceFile(file, texts[index] ?? '', 0o644)
      await syncFolder(join(dir, name))
    } catch (error) {
      throw folderError(join(dir, name), error)
    }
  }
  return { nodes: renewed.map(({ name, files }) => ({ name, files })), notAfterMs }
}

/**
 * Reads a certificate and checks that `ca` issued it. Otherwise the node would not trust the renewed certificate.
 * @throws StarlingError CERTIFICATE_MISMATCH
 */
async function readOwn(file: string, ca: KeyPair): Promise<X509Certificate> {
  const { text } = await readTrustText(file, { what: 'the certificate', secret: false })
  const [certificate] = readCertificates(text)
  const issuer = new X509Certificate(ca.certPem)
  if (certificate?.checkIssued(issuer) && certificate.verify(issuer.publicKey)) return certificate
  throw new StarlingError(
    'CERTIFICATE_MISMATCH',
    'the certificate was not issued by the CA in this directory',
    {
      reason: 'untrusted',
      hint: 'renew it with the CA that issued it',
      position: { file },
    },
  )
}

/** Returns the host names and IP addresses in a serving certificate, excluding loopback. */
function addressesOf(certificate: X509Certificate): string[] {
  const addresses = [...(certificate.subjectAltName ?? '').matchAll(/\bIP Address:([0-9A-Fa-f.:]+)/g)]
  const known = new Set<string>([...loopbackNames, '0:0:0:0:0:0:0:1'])
  return [...extensionsOf(certificate).dnsNames, ...addresses.map(([, address = '']) => address)].filter(
    (name) => !known.has(name),
  )
}
