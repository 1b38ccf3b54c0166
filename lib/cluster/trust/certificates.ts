// A dependency of @peculiar/x509 needs this polyfill at load time.
import 'reflect-metadata'
import {
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  randomBytes,
  webcrypto,
  X509Certificate,
} from 'node:crypto'
import * as x509 from '@peculiar/x509'
import type { KeyPair } from '../../base/core/credentials.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { signingAlgorithmOf } from '../../base/system/signing-algorithm.ts'
import { loopbackNames, peerUriPrefix } from './attestation.ts'
import { makeCertificateKey } from './certificate-key.ts'
import { serverRoleUri } from './certificate-role.ts'
import { commonNameOf } from './common-name.ts'

/** A certificate's validity period, as Unix times. */
export interface Validity {
  readonly notBeforeMs: number
  readonly notAfterMs: number
}

/** The two root CAs of a cluster. */
export interface ClusterRoots {
  /** Signs serving certificates. */
  readonly serverCa: KeyPair
  readonly clientCa: KeyPair
}

/** Subject attributes that a certificate carries in addition to the name. */
export interface CertificateRole {
  /** Whether the subject may act as a cluster server. Defaults to false. */
  readonly server?: boolean
  /** Undefined for subjects without a PeerId: users and the supervisor endpoint. */
  readonly peerId?: PeerId | undefined
}

export interface ServingSubject extends CertificateRole {
  readonly nodeName: string
  /** IPv4 and IPv6 addresses, and host names. The node's name and the loopback names are added. */
  readonly addresses: readonly string[]
}

const serialSizeBytes = 16
const { ExtendedKeyUsage, KeyUsageFlags } = x509

/** Generates the root CAs for a new cluster or a CA rotation. */
export async function makeClusterRoots(validity: Validity): Promise<ClusterRoots> {
  // A random suffix lets operators distinguish the CAs of different clusters by name.
  const label = randomBytes(4).toString('hex')
  return {
    serverCa: await makeRoot(`starling server CA ${label}`, validity),
    clientCa: await makeRoot(`starling client CA ${label}`, validity),
  }
}

/** Generates a self-signed root CA with a new P-256 key. */
export async function makeRoot(commonName: string, validity: Validity): Promise<KeyPair> {
  const keyPem = makeCertificateKey()
  const name = new x509.Name([{ CN: [commonName] }])
  const key = new x509.PublicKey(spkiOf(createPublicKey(keyPem)))
  return { certPem: await certify({ keyPem, name }, { name, key }, validity, caExtensions()), keyPem }
}

/**
 * Cross-signs a new root with an old one (RFC 5280 §3.2). Clients that trust only the old root can then verify
 * certificates issued by the new root.
 * @returns the cross-certificate as PEM
 */
export async function crossSign(newRootPem: string, oldRoot: KeyPair, validity: Validity): Promise<string> {
  const { subjectName: name, publicKey: key } = parse(newRootPem)
  return certify(issuerOf(oldRoot), { name, key }, validity, caExtensions())
}

/**
 * Issues a serving certificate with a new P-256 key. It covers the node's name, its addresses, loopback and
 * `starling:<PeerId>`.
 * @throws StarlingError TRUST_FILE_INVALID if the CA's key type is unsupported
 */
export async function issueServingCertificate(
  ca: KeyPair,
  subject: ServingSubject,
  validity: Validity,
): Promise<KeyPair> {
  const keyPem = makeCertificateKey()
  return { certPem: await certifyServing(ca, subject, spkiOf(createPublicKey(keyPem)), validity), keyPem }
}

/**
 * Issues a serving certificate for an existing public key.
 * @param spki the key's SubjectPublicKeyInfo as DER
 * @returns the certificate as PEM
 */
export async function certifyServing(
  ca: KeyPair,
  subject: ServingSubject,
  spki: Uint8Array,
  validity: Validity,
): Promise<string> {
  const names: x509.JsonGeneralName[] = [
    ...servingHosts(subject).map(
      (host): x509.JsonGeneralName => ({ type: isAddress(host) ? 'ip' : 'dns', value: host }),
    ),
    ...urisOf(subject),
  ]
  return certifyLeaf(ca, commonNameOf(subject.nodeName), spki, validity, [
    new x509.SubjectAlternativeNameExtension(names),
    new x509.ExtendedKeyUsageExtension([ExtendedKeyUsage.serverAuth]),
  ])
}

/** Returns the deduplicated host names and addresses for a serving certificate. */
export function servingHosts(subject: Pick<ServingSubject, 'nodeName' | 'addresses'>): readonly string[] {
  return [...new Set([subject.nodeName, ...subject.addresses, ...loopbackNames])]
}

/**
 * Issues a client certificate with a new P-256 key. The common name is the node name, shortened if necessary.
 * @throws StarlingError TRUST_FILE_INVALID if the CA's key type is unsupported
 */
export async function issueClientCertificate(
  ca: KeyPair,
  nodeName: string,
  validity: Validity,
  role: CertificateRole = {},
): Promise<KeyPair> {
  const keyPem = makeCertificateKey()
  const spki = spkiOf(createPublicKey(keyPem))
  return { certPem: await certifyClient(ca, nodeName, spki, validity, role), keyPem }
}

/** Issues a PEM client certificate for an existing public key (DER SubjectPublicKeyInfo). */
export async function certifyClient(
  ca: KeyPair,
  nodeName: string,
  spki: Uint8Array,
  validity: Validity,
  role: CertificateRole = {},
): Promise<string> {
  const commonName = commonNameOf(nodeName)
  const whole: x509.JsonGeneralName[] = commonName === nodeName ? [] : [{ type: 'dns', value: nodeName }]
  const names = [...whole, ...urisOf(role)]
  return certifyLeaf(ca, commonName, spki, validity, [
    ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    new x509.ExtendedKeyUsageExtension([ExtendedKeyUsage.clientAuth]),
  ])
}

function urisOf({ server = false, peerId }: CertificateRole): x509.JsonGeneralName[] {
  const uris = [
    ...(peerId === undefined ? [] : [`${peerUriPrefix}${peerId}`]),
    ...(server ? [serverRoleUri] : []),
  ]
  return uris.map((value) => ({ type: 'url', value }))
}

function certifyLeaf(
  ca: KeyPair,
  commonName: string,
  spki: Uint8Array,
  validity: Validity,
  extensions: readonly x509.Extension[],
): Promise<string> {
  const subject = { name: new x509.Name([{ CN: [commonName] }]), key: new x509.PublicKey(spki) }
  return certify(issuerOf(ca), subject, validity, [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(KeyUsageFlags.digitalSignature, true),
    ...extensions,
  ])
}

function caExtensions(): x509.Extension[] {
  return [
    new x509.BasicConstraintsExtension(true, undefined, true),
    new x509.KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
  ]
}

interface Issuer {
  readonly keyPem: string
  readonly name: x509.Name
  /** The issuer's certificate. Omitted when creating a self-signed root. */
  readonly certificate?: x509.X509Certificate
}

function issuerOf({ certPem, keyPem }: KeyPair): Issuer {
  const certificate = parse(certPem)
  return { keyPem, name: certificate.subjectName, certificate }
}

/** Every certificate that we issue is signed here. */
async function certify(
  issuer: Issuer,
  subject: { readonly name: x509.Name; readonly key: x509.PublicKey },
  { notBeforeMs, notAfterMs }: Validity,
  extensions: readonly x509.Extension[],
): Promise<string> {
  const privateKey = createPrivateKey(issuer.keyPem)
  const signingAlgorithm = signingAlgorithmOf(privateKey)
  // The serial number must be a positive integer (RFC 5280 §4.1.2.2).
  const serial = randomBytes(serialSizeBytes)
  serial[0] = ((serial[0] ?? 0) & 0x7f) | 0x40
  const certificate = await x509.X509CertificateGenerator.create(
    {
      serialNumber: serial.toString('hex'),
      notBefore: new Date(notBeforeMs),
      notAfter: new Date(notAfterMs),
      subject: subject.name,
      issuer: issuer.name,
      publicKey: subject.key,
      signingKey: privateKey.toCryptoKey(signingAlgorithm, false, ['sign']),
      signingAlgorithm,
      extensions: [
        ...extensions,
        await x509.SubjectKeyIdentifierExtension.create(subject.key, false, webcrypto),
        ...(issuer.certificate === undefined ? [] : [await authorityKeyIdentifier(issuer.certificate)]),
      ],
    },
    webcrypto,
  )
  return pemOf(certificate)
}

export function pemOf(certificate: x509.X509Certificate): string {
  return `${certificate.toString('pem').trimEnd()}\n`
}

/**
 * Copies the issuer's key identifier if it has one (RFC 5280 §4.2.1.1). A recomputed one could differ and break the
 * chain.
 */
async function authorityKeyIdentifier(issuer: x509.X509Certificate): Promise<x509.Extension> {
  const own = issuer.getExtension(x509.SubjectKeyIdentifierExtension)
  return own === null
    ? x509.AuthorityKeyIdentifierExtension.create(issuer.publicKey, false, webcrypto)
    : new x509.AuthorityKeyIdentifierExtension(own.keyId)
}

/** Parses the first certificate of a PEM bundle. */
function parse(pem: string): x509.X509Certificate {
  return new x509.X509Certificate(new X509Certificate(pem).raw)
}

export function spkiOf(key: KeyObject): Uint8Array {
  return key.export({ type: 'spki', format: 'der' })
}

function isAddress(host: string): boolean {
  return host.includes(':') || /^\d+\.\d+\.\d+\.\d+$/.test(host)
}
