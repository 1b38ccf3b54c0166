import { createPrivateKey } from 'node:crypto'
import { advice } from '../../base/core/advice.ts'
import type { KubeletFiles } from '../../base/core/config.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { formatAnchors } from './ca-bundle.ts'
import { subjectOf } from './certificate-chain.ts'
import { certificatesOf, checkKeyPair, type TrustText } from './credential-checks.ts'
import { formatKeyring, parseKeyring } from './keyring.ts'
import { kubeletOf, kubeletOfServing } from './kubelet-names.ts'
import { readTrustText } from './text.ts'

type Kind = 'serving' | 'client'

/** The contents of the files. A certificate never includes its key, although the kubelet stores both in one file. */
export type KubeletTexts = Readonly<Record<keyof KubeletFiles, string>>

const pathsHint = 'check the paths under trust.kubelet'
const issuingHint = `set serverTLSBootstrap: true in the kubelet's configuration and approve its request (kubectl get csr), or ${pathsHint}`
export const kubeletRenewalHint =
  'the kubelet renews it once its request is approved (kubectl get csr); on K3s and RKE2, restart the service'

/** TRUST_FILE_INVALID for a serving certificate that the kubelet may not have received yet. */
export class KubeletCertificateMissingError extends StarlingError {
  constructor(file: string) {
    super('TRUST_FILE_INVALID', "the kubelet's serving certificate does not exist", {
      hint: issuingHint,
      position: { file },
    })
  }
}

/** A kubelet gets its client certificate before it requests a serving certificate, so waiting would not help. */
function noClientCertificateError(file: string): StarlingError {
  const message =
    'the kubelet has no client certificate here; on EKS and other clusters whose kubelets authenticate with tokens, it has none at all'
  const hint = `on such a cluster, run ${advice.plugin('install --set trust.certificates=self-issued')}; otherwise ${pathsHint}`
  return new StarlingError('TRUST_FILE_INVALID', message, {
    reason: 'no-certificate',
    hint,
    position: { file },
  })
}

/**
 * Reads the kubelet's certificates and the PSK, and checks that other nodes will accept them under this node's name.
 * @param nowMs Unix time
 * @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE, CERTIFICATE_EXPIRED, CERTIFICATE_MISMATCH
 */
export async function readKubeletFiles(
  files: KubeletFiles,
  nodeName: string,
  nowMs: number,
): Promise<KubeletTexts> {
  const readPair = async (kind: Kind, caFile: string) => {
    const { cert, key } = await readCertificateAndKey(kind, files[`${kind}Cert`], files[`${kind}Key`])
    const ca = await readKubernetesCa(kind, caFile)
    checkKubeletPair({ kind, cert, key, ca }, nodeName, nowMs)
    const keyPem = createPrivateKey(key.text).export({ type: 'pkcs8', format: 'pem' }).toString()
    return { ca: ca.text, cert: certificatesOf(cert).join(''), key: keyPem }
  }
  const serving = await readPair('serving', files.serverCa)
  const client = await readPair('client', files.clientCa)
  const psk = await readTrustText(files.psk, { what: 'the cluster PSK', secret: true })
  return {
    serverCa: serving.ca,
    servingCert: serving.cert,
    servingKey: serving.key,
    clientCa: client.ca,
    clientCert: client.cert,
    clientKey: client.key,
    psk: formatKeyring(parseKeyring(psk.text, psk.file)),
  }
}

/** As in Kubernetes, every CA in the file is an anchor, and other certificates in it do no harm. */
async function readKubernetesCa(kind: Kind, file: string): Promise<TrustText> {
  const read = await readTrustText(file, { what: `the CA of the ${kind} certificates`, secret: false })
  const authorities = certificatesOf(read).filter(({ ca }) => ca)
  return authorities.length === 0 ? read : { file, text: formatAnchors(authorities) }
}

/** A combined file is read once, so that a renewal cannot come between the certificate and its key. */
async function readCertificateAndKey(kind: Kind, certFile: string, keyFile: string) {
  const isCombined = certFile === keyFile
  const what = `the kubelet's ${kind} certificate`
  const cert = await readTrustText(certFile, { what, secret: isCombined }).catch((error: unknown) => {
    const isMissing = error instanceof StarlingError && systemErrorCode(error.cause) === 'ENOENT'
    if (!isMissing) throw error
    throw kind === 'serving'
      ? new KubeletCertificateMissingError(certFile)
      : noClientCertificateError(certFile)
  })
  if (isCombined) return { cert, key: cert }
  return { cert, key: await readTrustText(keyFile, { what: `the kubelet's ${kind} key`, secret: true }) }
}

function checkKubeletPair(pair: Parameters<typeof checkKeyPair>[0], nodeName: string, nowMs: number): void {
  const { kind, cert } = pair
  const leaf = withKubeletHint(kind, () => checkKeyPair(pair, nowMs))
  const mismatch = (problem: string, hint: string) => {
    const message = `the ${kind} certificate ${JSON.stringify(subjectOf(leaf))} ${problem}`
    return new StarlingError('CERTIFICATE_MISMATCH', message, { hint, position: { file: cert.file } })
  }
  const name = kind === 'serving' ? kubeletOfServing(leaf) : kubeletOf(leaf)
  if (name === undefined) throw mismatch('was not issued to a kubelet', pathsHint)
  if (name !== nodeName)
    throw mismatch(`belongs to the node ${name}, but node.name is ${nodeName}`, `set node.name to ${name}`)
  if (kind === 'serving' && leaf.checkHost(name, { subject: 'never', wildcards: false }) === undefined)
    throw mismatch(`lacks the DNS name ${name}`, "make the Node's name one of its addresses")
}

/** Replaces the advice for static certificates, which does not apply to those that Kubernetes issues. */
function withKubeletHint<T>(kind: Kind, check: () => T): T {
  try {
    return check()
  } catch (error) {
    if (!(error instanceof StarlingError)) throw error
    const { code, message, reason, position } = error
    const withHint = (hint: string) => new StarlingError(code, message, { hint, position })
    if (code === 'CERTIFICATE_EXPIRED') throw withHint(`check the system clock; ${kubeletRenewalHint}`)
    if (reason !== 'untrusted') throw error
    throw withHint(kind === 'serving' ? `a kubelet signs it itself by default; ${issuingHint}` : pathsHint)
  }
}
