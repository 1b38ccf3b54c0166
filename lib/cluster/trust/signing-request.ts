// A dependency of @peculiar/x509 needs this polyfill at load time.
import 'reflect-metadata'
import { createPrivateKey, createPublicKey, webcrypto } from 'node:crypto'
import * as x509 from '@peculiar/x509'
import { commonNameOf } from './common-name.ts'
import { JoinRefusedError } from './join-refusal.ts'
import { keyProblemOf } from './key-signature.ts'

const maxRequestSizeBytes = 8192
const maxNames = 64
const algorithm = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' } as const
const subjectAltName = '2.5.29.17'

/** Names that a certificate may have, each as `dns:…`, `ip:…` or `uri:…`. */
export type AllowedNames = ReadonlySet<string>

/**
 * Creates a PEM signing request (PKCS#10, RFC 2986) for a P-256 key.
 * @param names requested subject alternative names, in the format of `AllowedNames`
 */
export async function makeSigningRequest(
  keyPem: string,
  nodeName: string,
  names: readonly string[] = [],
): Promise<string> {
  const privateKey = createPrivateKey(keyPem)
  const keys = {
    privateKey: privateKey.toCryptoKey(algorithm, false, ['sign']),
    publicKey: createPublicKey(privateKey).toCryptoKey(algorithm, true, ['verify']),
  }
  const extensions =
    names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names.map(generalName))]
  const request = await x509.Pkcs10CertificateRequestGenerator.create(
    { name: [{ CN: [commonNameOf(nodeName)] }], keys, signingAlgorithm: algorithm, extensions },
    webcrypto,
  )
  return `${request.toString('pem').trimEnd()}\n`
}

/**
 * Validates an untrusted signing request, running the cheapest checks first. Only its public key is used afterwards.
 * @returns the SubjectPublicKeyInfo as DER
 * @throws JoinRefusedError if the request is malformed or over 8 KiB, or has a weak or unsupported key, a wrong
 * subject, disallowed names or extensions, or an invalid signature
 */
export async function checkSigningRequest(
  pem: string,
  { nodeName, allowed }: { nodeName: string; allowed: AllowedNames },
): Promise<Uint8Array> {
  const request = decode(pem)
  const spki = new Uint8Array(request.publicKey.rawData)
  const problem = keyProblem(spki)
  if (problem !== undefined) throw new JoinRefusedError('request-key', problem)
  const names = request.subjectName.getField('CN')
  if (
    names.length !== 1 ||
    names[0] !== commonNameOf(nodeName) ||
    request.subjectName.toJSON().length !== 1
  ) {
    throw new JoinRefusedError(
      'request-names',
      'the subject of the signing request does not match the node name',
    )
  }
  for (const extension of request.extensions) {
    if (extension.type !== subjectAltName) {
      throw new JoinRefusedError(
        'request-names',
        'the signing request has extensions other than subjectAltName',
      )
    }
    const foreign = namesOf(extension.rawData).find((name) => !allowed.has(name))
    if (foreign !== undefined) {
      const shown = JSON.stringify(foreign.slice(0, 100))
      throw new JoinRefusedError('request-names', `the signing request contains the disallowed name ${shown}`)
    }
  }
  const genuine = await request.verify(webcrypto).catch(() => false)
  if (!genuine)
    throw new JoinRefusedError('request-signature', 'the signing request is not signed by its key')
  return spki
}

function decode(pem: string): x509.Pkcs10CertificateRequest {
  const malformed = (message: string) => new JoinRefusedError('request-malformed', message)
  if (Buffer.byteLength(pem) > maxRequestSizeBytes) {
    throw malformed(`the signing request exceeds the limit of ${maxRequestSizeBytes} bytes`)
  }
  if (
    !/^-----BEGIN CERTIFICATE REQUEST-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE REQUEST-----\s*$/.test(pem)
  ) {
    throw malformed('the signing request is not in PEM format')
  }
  try {
    const request = new x509.Pkcs10CertificateRequest(pem)
    // Fields are decoded lazily, so access them now to surface errors.
    request.subjectName.toString()
    request.publicKey.rawData.byteLength.toFixed()
    request.extensions.length.toFixed()
    return request
  } catch {
    throw malformed('cannot decode the signing request')
  }
}

function keyProblem(spki: Uint8Array): string | undefined {
  try {
    const key = createPublicKey({ key: Buffer.from(spki), format: 'der', type: 'spki' })
    const kind = key.asymmetricKeyType
    if (kind !== 'ec' && kind !== 'rsa') return `keys of type ${kind} are not supported in signing requests`
    return keyProblemOf(key)
  } catch {
    return 'the key of the signing request cannot be read'
  }
}

function namesOf(extension: ArrayBuffer): string[] {
  try {
    const names = new x509.SubjectAlternativeNameExtension(extension).names.toJSON()
    if (names.length > maxNames) throw new RangeError('too many names')
    return names.map(({ type, value }) => `${type === 'url' ? 'uri' : type}:${value}`)
  } catch {
    throw new JoinRefusedError('request-malformed', 'cannot decode the names in the signing request')
  }
}

function generalName(name: string): x509.JsonGeneralName {
  const type = name.slice(0, name.indexOf(':'))
  const value = name.slice(type.length + 1)
  return { type: type === 'uri' ? 'url' : type === 'ip' ? 'ip' : 'dns', value }
}
