import { advice } from '../../base/core/advice.ts'
import { certificateError } from './connections.ts'

/** The TLS alerts of a server that expects a client certificate. TLS 1.2 has no specific one. */
const clientCertificateAlert = /ALERT_(?:CERTIFICATE_REQUIRED|BAD_CERTIFICATE|HANDSHAKE_FAILURE)/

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
  if (problem.includes(unreadableCa))
    return advice.either({
      pod: `${copyHostCas()}; the log of the container host-cas reports any failure`,
      host: 'let the user of the Starling service read that file and its directories',
    })
  if (clientCertificateAlert.test(problem))
    return 'list only its public images in public.repositories, which opens them to every pod; it requires a client certificate, which Starling never sends'
  if (problem.match(/[A-Z_]{4,}/g)?.some((code) => certificateError.test(code)))
    return advice.either({
      pod: `add its CA to the node's trusted certificates; if it is already there, ${copyHostCas()}`,
      host: "add its CA to this host's trusted certificates, which Starling reads without a restart",
    })
  return 'configure Starling with the same proxy (HTTPS_PROXY) as containerd'
}

/** A pod with `hostCAs` copies its node's CA files when it starts. */
function copyHostCas(): string {
  return process.env.STARLING_HOST_CA_DIR === undefined ? advice.set({ hostCAs: true }) : advice.restart()
}
