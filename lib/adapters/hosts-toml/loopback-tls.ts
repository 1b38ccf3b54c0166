// The TLS material in a generated hosts.toml. People paste and back up that file, so its key is not the node's client key. It belongs
// to a loopback certificate, which only this node's mirror accepts, and only from the node itself.

import { createPrivateKey, X509Certificate } from 'node:crypto'
import { certificatesOf, readClientTls } from '../../base/config/pem-files.ts'
import type { TrustFiles } from '../../base/core/config.ts'
import { ignoreErrors, StarlingError } from '../../base/core/errors.ts'

/**
 * Returns the PEM blocks of a loopback certificate, its chain, the server CA and its key. Containerd takes the first certificate as the
 * client's, and trusts only those that are CAs.
 * @param existing the blocks in this node's files. They stay in use while they are current, or while the trust files are unusable.
 * @throws StarlingError TRUST_FILE_INVALID
 */
export async function loopbackTls(trust: TrustFiles, existing: readonly string[]): Promise<string> {
  const usable = [...new Set(existing)].filter(isUsable)
  const read = await readClientTls(trust)
  if ('problem' in read) {
    if (usable[0] !== undefined) return usable[0]
    throw new StarlingError(
      'TRUST_FILE_INVALID',
      `containerd cannot connect to the mirror: ${read.problem}`,
      {
        hint: 'restore the file; a running node generates those in its data directory if it can write there',
      },
    )
  }
  const chain = textOf([...certificatesOf(read.cert), ...certificatesOf(read.ca)])
  const signer = new X509Certificate(chain)
  const isCurrent = (tls: string) => {
    const [leaf, ...rest] = certificatesOf(tls)
    return textOf(rest) === chain && leaf?.verify(signer.publicKey) === true
  }
  const current = usable.find(isCurrent)
  if (current !== undefined) return current
  const { issueLoopbackCertificate } = await import('./loopback-certificate.ts')
  const { certPem, keyPem } = await issueLoopbackCertificate(signer, createPrivateKey(read.key))
  return certPem + chain + keyPem
}

const textOf = (certificates: readonly X509Certificate[]) => certificates.map(String).join('')

/** Whether containerd can load the blocks. */
function isUsable(tls: string): boolean {
  const hasOwnKey = () => new X509Certificate(tls).checkPrivateKey(createPrivateKey(tls))
  return tls.startsWith('-----BEGIN') && ignoreErrors(hasOwnKey) === true
}
