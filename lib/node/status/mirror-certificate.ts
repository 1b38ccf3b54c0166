import { mirrorUrl } from '../../base/config/mirror-url.ts'
import { advice } from '../../base/core/advice.ts'
import { type CheckResult, mirrorBypassed, wrong } from '../../base/core/check-line.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { CredentialSet } from '../../base/core/credentials.ts'
import {
  clientAuthUsage,
  findChainFault,
  serverAuthUsage,
  subjectOf,
} from '../../cluster/trust/certificate-chain.ts'
import { chainOf } from './own-chains.ts'

const maxShownNamesLength = 200

/**
 * Reports a certificate with which containerd's TLS handshake with this mirror fails. Containerd would then use the
 * registry without an error. Undefined if the handshake succeeds, or if containerd uses the plain listener.
 * @param nowMs Unix time
 */
export function mirrorCertificateFault(
  config: NodeConfig,
  { serving, client, serverCaPem, clientCaPem }: CredentialSet,
  nowMs: number,
): CheckResult | undefined {
  const { listen, plainListen } = config.registry
  const url = mirrorUrl(listen)
  const isPlain = plainListen !== undefined && !config.manageHosts
  if (config.store.type !== 'containerd' || url === undefined || isPlain) return undefined
  const problem =
    chainProblem(serving.certPem, serverCaPem, serverAuthUsage, nowMs) ??
    chainProblem(client.certPem, clientCaPem, clientAuthUsage, nowMs) ??
    addressProblem(serving.certPem, new URL(url).hostname.replace(/^\[|\]$/g, ''))
  return problem === undefined ? undefined : wrong('CERTIFICATE_INVALID', problem, mirrorBypassed)
}

function chainProblem(certPem: string, caPem: string, usage: string, nowMs: number): string | undefined {
  const [leaf, ...rest] = chainOf(certPem)
  const fault = findChainFault(leaf, rest, chainOf(caPem), { nowMs, skewToleranceMs: 0, usage })
  if (fault === undefined) return undefined
  const name = JSON.stringify(subjectOf(fault.certificate))
  return `the certificate ${name} ${fault.message}; renew it, or correct the system clock`
}

function addressProblem(certPem: string, address: string): string | undefined {
  const [leaf] = chainOf(certPem)
  if (leaf.checkIP(address) !== undefined) return undefined
  const names = (leaf.subjectAltName ?? 'no address').slice(0, maxShownNamesLength)
  return `hosts.toml names this mirror as ${address}, but the serving certificate is valid only for ${names}; issue a certificate with that address, or set ${advice.key('registry.listen')} to one that it has`
}
