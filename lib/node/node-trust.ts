// Connects a node with the services that issue and rotate its keys.

import type { NodeConfig } from '../base/core/config.ts'
import type { CredentialSet } from '../base/core/credentials.ts'
import { isReachable } from '../base/core/peer.ts'
import type { OwnCertificatesOptions } from '../cluster/supervisor/own-certificates.ts'
import type { PeerNetwork } from '../mirror/wiring/peer-network-parts.ts'

/** Maintains the trust files of a node with `trust.authority` or `trust.kubelet`. */
export async function keepIssuedFiles(options: OwnCertificatesOptions & { readonly signal: AbortSignal }) {
  const { trustAuthority, trustKubelet } = options.config
  if (trustAuthority !== undefined)
    return (await import('../cluster/supervisor/own-certificates.ts')).keepOwnCertificates(
      trustAuthority,
      options,
    )
  if (trustKubelet === undefined) return undefined
  return (await import('../cluster/supervisor/kubelet-certificates.ts')).keepKubeletCertificates(
    trustKubelet,
    options,
  )
}

/**
 * A node with `trust.kubelet` accepts only kubelets' certificates. A reload that removes that key leaves the Kubernetes
 * CAs in place, so the restriction depends on the configuration at the node's start.
 */
export function restrictedBy(atStart: NodeConfig, set: CredentialSet): CredentialSet {
  return atStart.trustKubelet === undefined ? set : { ...set, kubeletsOnly: true }
}

/** Lists the members and their presence, for key rotation. */
export function presenceIn(network: PeerNetwork | undefined) {
  const members = network?.membership.members() ?? []
  return members.map(({ record: { name, peerId }, state }) => {
    return { name, peerId, isPresent: isReachable(state) || state === 'stalled' }
  })
}

/** Whether a node's own revocation list names it. */
export function listsItself({ peerId, revocations = [] }: CredentialSet): boolean {
  return revocations.some((entry) => entry.peerId === peerId)
}
