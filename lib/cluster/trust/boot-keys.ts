// The boot entry has a CA of its own, because a certificate from the members' CA would make its bearer a member.
// These functions change the data of its Secret. Each returns its argument itself if nothing needs to change.

import { createPrivateKey, randomBytes, type X509Certificate } from 'node:crypto'
import { canonicalIp } from '../../base/config/ip.ts'
import { type BootKeyKind, bootCommonNames, bootFileNames } from '../../base/core/boot-entry.ts'
import type { KeyPair } from '../../base/core/credentials.ts'
import { ignoreErrors } from '../../base/core/errors.ts'
import { certificatesIn, extensionsOf, isIssuedBy, isNamedBy } from './certificate-chain.ts'
import { issueClientCertificate, issueServingCertificate, makeRoot, type Validity } from './certificates.ts'
import { authorityDays } from './init.ts'
import { backdateMs } from './revocation-list.ts'

/** The decoded data of the Secret. An empty object stands for a Secret that does not exist yet. */
export type BootData = Readonly<Record<string, string>>

/** The PEM material that a new node needs. */
export interface BootKey extends KeyPair {
  readonly caPem: string
}

const dayMs = 86_400_000
const kinds = Object.keys(bootCommonNames) as BootKeyKind[]

/**
 * Creates the CA and the serving certificate if they are missing, damaged or expired, and makes that certificate cover loopback and
 * `hosts`. Hosts that it has covered before stay covered, because other node pools may use them. A new CA ends all earlier keys.
 * @param hosts IP addresses without brackets, and host names
 */
export async function withBootHosts(
  data: BootData,
  hosts: readonly string[],
  nowMs: number,
): Promise<BootData> {
  const current = await withAuthority(data, nowMs)
  const serving = usablePair(current, 'tls', nowMs)
  if (serving !== undefined && hosts.every((host) => isNamedBy(serving.certificate, host))) return current
  const addresses = [...(serving === undefined ? [] : hostsOf(serving.certificate)), ...hosts]
  const { ca, validity } = signerOf(current, nowMs)
  const issued = await issueServingCertificate(ca, { nodeName: bootCommonNames.full, addresses }, validity)
  return {
    ...current,
    [bootFileNames.servingCert]: issued.certPem + ca.certPem,
    [bootFileNames.servingKey]: issued.keyPem,
  }
}

/** Returns the key of this kind, and issues it first if none is accepted now. Creates the rest of the data too, if necessary. */
export async function withBootKey(
  data: BootData,
  kind: BootKeyKind,
  nowMs: number,
): Promise<{ readonly data: BootData; readonly key: BootKey }> {
  const current = await withBootHosts(data, [], nowMs)
  const { ca, validity } = signerOf(current, nowMs)
  const accepted = acceptedKey(current, kind, nowMs)
  if (accepted !== undefined) return { data: current, key: { ...accepted, caPem: ca.certPem } }
  const issued = await issueClientCertificate(ca, bootCommonNames[kind], validity)
  const others = kinds.flatMap((other) => acceptedKey(current, other, nowMs)?.certPem ?? [])
  return {
    data: {
      ...current,
      [`${kind}.crt`]: issued.certPem,
      [`${kind}.key`]: issued.keyPem,
      [bootFileNames.clients]: [...others, issued.certPem].join(''),
    },
    key: { ...issued, caPem: ca.certPem },
  }
}

/** Revokes the keys of these kinds. The CA stays, so that a serving node still recognizes them and `status` can warn. */
export function withoutBootKeys(
  data: BootData,
  nowMs: number,
  revoked: readonly BootKeyKind[] = kinds,
): BootData {
  const kept = kinds.filter((kind) => !revoked.includes(kind))
  const clients = kept.flatMap((kind) => acceptedKey(data, kind, nowMs)?.certPem ?? []).join('')
  const files = revoked.flatMap((kind) => [`${kind}.crt`, `${kind}.key`])
  if (clients === (data[bootFileNames.clients] ?? '') && !files.some((file) => file in data)) return data
  const rest = Object.entries(data).filter(([file]) => !files.includes(file))
  return { ...Object.fromEntries(rest), [bootFileNames.clients]: clients }
}

/** The kinds for which a key is accepted now. */
export function bootKeyKinds(data: BootData, nowMs: number): BootKeyKind[] {
  return kinds.filter((kind) => acceptedKey(data, kind, nowMs) !== undefined)
}

async function withAuthority(data: BootData, nowMs: number): Promise<BootData> {
  if (usablePair(data, 'ca', nowMs) !== undefined) return data
  const validity = { notBeforeMs: nowMs - backdateMs, notAfterMs: nowMs + authorityDays * dayMs }
  const ca = await makeRoot(`starling boot CA ${randomBytes(4).toString('hex')}`, validity)
  return { 'ca.crt': ca.certPem, 'ca.key': ca.keyPem, [bootFileNames.clients]: '' }
}

/** No process renews the user data of a node pool, so each certificate is valid for as long as the CA. */
function signerOf(data: BootData, nowMs: number): { ca: KeyPair; validity: Validity } {
  const { certificate, ...ca } = usablePair(data, 'ca', nowMs) as UsablePair
  const { validFromDate, validToDate } = certificate
  return { ca, validity: { notBeforeMs: validFromDate.getTime(), notAfterMs: validToDate.getTime() } }
}

/** A user can also revoke a key by deleting its certificate from the list, so the list decides. */
function acceptedKey(data: BootData, kind: BootKeyKind, nowMs: number): KeyPair | undefined {
  const pair = usablePair(data, kind, nowMs)
  if (pair === undefined) return undefined
  const isListed = certificatesIn(data[bootFileNames.clients]).some(({ raw }) =>
    raw.equals(pair.certificate.raw),
  )
  return isListed ? { certPem: pair.certPem, keyPem: pair.keyPem } : undefined
}

interface UsablePair extends KeyPair {
  readonly certificate: X509Certificate
}

/** Returns `NAME.crt` and `NAME.key` if they match, have not expired and come from the data's CA. */
function usablePair(data: BootData, name: string, nowMs: number): UsablePair | undefined {
  const [certPem = '', keyPem = ''] = [data[`${name}.crt`], data[`${name}.key`]]
  const [[certificate], [ca]] = [certificatesIn(certPem), certificatesIn(data['ca.crt'])]
  if (certificate === undefined || ca === undefined) return undefined
  if (nowMs >= certificate.validToDate.getTime() || !isIssuedBy(certificate, ca)) return undefined
  const hasKey = ignoreErrors(() => certificate.checkPrivateKey(createPrivateKey(keyPem)))
  return hasKey ? { certPem, keyPem, certificate } : undefined
}

function hostsOf(certificate: X509Certificate): string[] {
  const addresses = (certificate.subjectAltName ?? '').matchAll(/IP Address:([0-9A-Fa-f.:]+)/g)
  return [
    ...extensionsOf(certificate).dnsNames,
    ...Array.from(addresses, ([, ip = '']) => canonicalIp(ip) ?? ip),
  ]
}
