import { generateKeyPairSync } from 'node:crypto'

/** Generates a P-256 private key as PKCS#8 PEM. */
export function makeCertificateKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  return privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
}
