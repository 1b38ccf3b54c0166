// A dependency of @peculiar/x509 needs this polyfill at load time.
import 'reflect-metadata'
import { generateKeyPairSync, type KeyObject, webcrypto, X509Certificate } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import type { KeyPair } from '../../base/core/credentials.ts'
import { loopbackCommonName } from '../../base/core/loopback-name.ts'
import { signingAlgorithmOf } from '../../base/system/signing-algorithm.ts'

/**
 * Issues a loopback certificate with a new P-256 key. It is valid as long as the client certificate that signs it.
 * @throws StarlingError TRUST_FILE_INVALID if the signer's key type is unsupported
 */
export async function issueLoopbackCertificate(
  signer: X509Certificate,
  signerKey: KeyObject,
): Promise<KeyPair> {
  const { privateKey, publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const signingAlgorithm =
    signerKey.asymmetricKeyType === 'ed25519' ? { name: 'Ed25519' } : signingAlgorithmOf(signerKey)
  const certificate = await x509.X509CertificateGenerator.create(
    {
      notBefore: signer.validFromDate,
      notAfter: signer.validToDate,
      subject: new x509.Name([{ CN: [loopbackCommonName] }]),
      issuer: new x509.X509Certificate(signer.raw).subjectName,
      publicKey: new x509.PublicKey(publicKey.export({ type: 'spki', format: 'der' })),
      signingKey: signerKey.toCryptoKey(signingAlgorithm, false, ['sign']),
      signingAlgorithm,
      extensions: [
        new x509.BasicConstraintsExtension(false, undefined, true),
        new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
        new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.clientAuth]),
      ],
    },
    webcrypto,
  )
  return {
    certPem: new X509Certificate(Buffer.from(certificate.rawData)).toString(),
    keyPem: privateKey.export({ type: 'pkcs8', format: 'pem' }).toString(),
  }
}
