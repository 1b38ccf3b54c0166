import { keptNamespace } from '../../../lib/base/core/kept-image.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'

/** The kept copies, their leases, and the pins of Starling's pod. */
export const heldOn = (node: KubeMachine): Promise<string> =>
  node.type(
    'sh',
    '-c',
    `ctr -n ${keptNamespace} images ls -q; ctr -n ${keptNamespace} leases ls -q
    ctr -n k8s.io images ls -q | grep ^starling-pod@ || true`,
  )

export const dataOn = (node: KubeMachine): Promise<string> =>
  node.type('sh', '-c', 'cd /var/lib; find . -path "./starling*" | sort')
