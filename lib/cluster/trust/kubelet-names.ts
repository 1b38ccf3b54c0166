// The CAs of a Kubernetes cluster also certify users and components. These functions recognize a kubelet's certificates
// by the subject that Kubernetes reserves for nodes. Alternative names prove nothing, because the kubelet chooses them.

import type { X509Certificate } from 'node:crypto'
import { extensionsOf, serverAuthUsage } from './certificate-chain.ts'

const nodeName = '([A-Za-z0-9][A-Za-z0-9._-]*)'
const nodeSubject = new RegExp(`^CN=system:node:${nodeName}\\nO=system:nodes$`)
const k3sServingSubject = new RegExp(`^CN=${nodeName}$`)

/** The attributes of the subject, one per line and sorted. OpenSSL escapes line breaks inside a value. */
function attributesOf({ subject = '' }: X509Certificate): string {
  return subject.split('\n').sort().join('\n')
}

/** Returns NAME if the subject is exactly `O=system:nodes, CN=system:node:NAME`. */
export function kubeletOf(certificate: X509Certificate): string | undefined {
  return nodeSubject.exec(attributesOf(certificate))?.[1]
}

/**
 * Returns the node name if this is a kubelet's serving certificate. K3s and RKE2 issue it with the bare node name as
 * its subject, and repeat that as a DNS name. The serving certificates of their components do not repeat it.
 */
export function kubeletOfServing(certificate: X509Certificate): string | undefined {
  if (!(certificate.keyUsage ?? []).includes(serverAuthUsage)) return undefined
  const bareName = k3sServingSubject.exec(attributesOf(certificate))?.[1]
  if (bareName === undefined) return kubeletOf(certificate)
  return extensionsOf(certificate).dnsNames.includes(bareName) ? bareName : undefined
}
