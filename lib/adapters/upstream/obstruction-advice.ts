import { advice } from '../../base/core/advice.ts'
import { diversionFix } from '../../base/core/diversion.ts'
import { certificateError } from './connections.ts'

/** The TLS alerts of a server that expects a client certificate. TLS 1.2 has no specific one. */
const clientCertificateAlert = /ALERT_(?:CERTIFICATE_REQUIRED|BAD_CERTIFICATE|HANDSHAKE_FAILURE)/

/** Ends the description of a refusal with the same cause. */
export const withoutCertificate = "to a request without containerd's client certificate"

/** The verification errors that another trusted certificate can repair. */
export const untrustedIssuer =
  /^UNABLE_TO_(?:GET_ISSUER|VERIFY_LEAF)|SELF_SIGNED|^CERT_(?:UNTRUSTED|SIGNATURE_FAILURE)$/

const unreadableCa = 'Starling cannot read the CA file'

/** Adds the likely cause to the description of a failed TLS handshake. */
export function withUnreadableCas(problem: string, files: readonly string[]): string {
  return `${problem}, and ${unreadableCa} ${files.join(' or ')}`
}

/**
 * The fix for a registry that responds to containerd, but not to Starling.
 * @param problem a description with the request's error code
 */
export function obstructionAdvice(problem = ''): string {
  const fix = diversionFix(problem)
  if (fix !== undefined) return fix
  if (problem.includes(unreadableCa))
    return advice.either({
      pod: `${copyHostCas()}; the log of the container host-cas reports any failure`,
      host: 'let the user of the Starling service read that file and its directories',
    })
  if (clientCertificateAlert.test(problem) || problem.includes(withoutCertificate))
    return 'list only its public images in public.repositories, which opens them to every pod; it requires a client certificate, which Starling never sends'
  const code = problem.match(/[A-Z_]{4,}/g)?.find((word) => certificateError.test(word))
  return code === undefined
    ? 'configure Starling with the same proxy (HTTPS_PROXY) as containerd'
    : certificateAdvice(code, /handshake with (\S+)/.exec(problem)?.[1])
}

/** OpenSSL and Node.js reject some certificates that containerd accepts, although their CA is trusted. */
function certificateAdvice(code: string, host = 'the registry'): string {
  switch (code) {
    case 'ERR_TLS_CERT_ALTNAME_INVALID':
      return `reissue the certificate of ${host} with that exact host as a subject alternative name; Starling accepts no wildcard for a top-level domain, such as *.lan`
    case 'CERT_HAS_EXPIRED':
    case 'CERT_NOT_YET_VALID':
      return `renew the certificate of ${host} or of its CA, or correct this node's clock`
    case 'DEPTH_ZERO_SELF_SIGNED_CERT':
      // Without key identifiers, OpenSSL takes any certificate whose subject equals its issuer for self-signed.
      return `reissue the certificate of ${host} with a subject that differs from its CA's, or ${trust('that certificate itself')}`
    default:
      return untrustedIssuer.test(code)
        ? trust(`the CA of ${host}`)
        : `reissue the certificate of ${host}, so that openssl verify -purpose sslserver -auth_level 2 accepts the chain`
  }
}

function trust(certificate: string): string {
  return advice.either({
    pod: `add ${certificate} to the node's trusted certificates; if it is already there, ${copyHostCas()}`,
    host: `add ${certificate} to this host's trusted certificates, which Starling reads without a restart`,
  })
}

/** A pod with `hostCAs` copies its node's CA files when it starts. */
function copyHostCas(): string {
  return process.env.STARLING_HOST_CA_DIR === undefined ? advice.set({ hostCAs: true }) : advice.restart()
}
