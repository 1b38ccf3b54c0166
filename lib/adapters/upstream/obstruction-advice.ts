import { deploymentKind } from '../../base/system/deployment-kind.ts'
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
    return deploymentKind() === 'pod'
      ? "set the chart value hostCAs=true, and restart this node's pod to copy that file; the log of its container host-cas reports any failure"
      : 'let the user of the Starling service read that file and its directories'
  if (clientCertificateAlert.test(problem))
    return 'list only its public images in public.repositories, which opens them to every pod; it requires a client certificate, which Starling never sends'
  if (problem.match(/[A-Z_]{4,}/g)?.some((code) => certificateError.test(code)))
    return 'configure Starling with the same CA (NODE_EXTRA_CA_CERTS) as containerd'
  return 'configure Starling with the same proxy (HTTPS_PROXY) and CA (NODE_EXTRA_CA_CERTS) as containerd'
}
