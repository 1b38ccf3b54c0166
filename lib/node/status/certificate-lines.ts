import type { NodeConfig } from '../../base/core/config.ts'
import { type Problem, problem } from '../../base/core/problems.ts'
import { kubeletRenewalHint } from '../../cluster/trust/kubelet-files.ts'

const dayMs = 86_400_000
const soonMs = 14 * dayMs

/** Returns a problem, with the renewal procedure, for each certificate that has expired or expires soon. */
export function certificateLines(
  certificates: readonly { readonly name: string; readonly notAfterMs: number }[],
  config: Pick<NodeConfig, 'node' | 'trustAuthority' | 'trustKubelet'>,
  isJoined: boolean,
  nowMs: number,
): Problem[] {
  return certificates.flatMap(({ name, notAfterMs }) => {
    const leftMs = notAfterMs - nowMs
    if (leftMs >= soonMs) return []
    const isAuthority = name.endsWith('-ca')
    const what = isAuthority
      ? `the CA of the ${name.replace('-ca', '')} certificates`
      : `the ${name} certificate`
    const when =
      leftMs < 0
        ? `has expired, and other nodes refuse this one`
        : `expires in ${Math.floor(leftMs / dayMs)} days`
    const code = leftMs < 0 ? 'CERTIFICATE_INVALID' : 'CERTIFICATE_EXPIRING'
    return [problem(code, `${what} ${when}`, remedy(isAuthority, config, isJoined))]
  })
}

function remedy(
  isAuthority: boolean,
  { node, trustAuthority, trustKubelet }: Pick<NodeConfig, 'node' | 'trustAuthority' | 'trustKubelet'>,
  isJoined: boolean,
): string {
  if (isJoined)
    return isAuthority
      ? 'run starling trust rotate-ca on a server'
      : 'make a server reachable, and this node renews it'
  if (trustKubelet !== undefined)
    return isAuthority ? 'rotate the CA of the Kubernetes cluster' : kubeletRenewalHint
  if (trustAuthority !== undefined)
    return isAuthority
      ? `rotate the CA in ${trustAuthority} with starling trust secret --rotate`
      : `make ${trustAuthority} usable, and this node renews it`
  return isAuthority
    ? 'generate new trust files for all nodes with starling trust init'
    : `run starling trust renew ${node.name} where starling trust init was run, and copy the two files here; no restart is needed`
}
