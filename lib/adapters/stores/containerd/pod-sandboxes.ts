import type { PodSandbox } from '../../../base/core/pods.ts'
import { ContainerdClient } from './client.ts'
import { methodOf } from './protocol.ts'

interface SandboxMessage {
  readonly metadata: PodSandbox | null
  readonly annotations: Readonly<Record<string, string>>
}

/** The kubelet overwrites this annotation, so a pod's author cannot set it. */
const isStatic = ({ annotations }: SandboxMessage) =>
  ['file', 'http'].includes(annotations['kubernetes.io/config.source'] ?? '')

/**
 * Lists CRI's sandboxes in any state, except those of static pods.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function listPodSandboxes(socket: string): Promise<PodSandbox[]> {
  const method = methodOf<object, { items: readonly SandboxMessage[] }>(
    'runtime.v1.RuntimeService',
    'ListPodSandbox',
  )
  using client = new ContainerdClient(socket)
  const { items } = await client.unary(method, {}, undefined)
  return items.filter((item) => !isStatic(item)).map(({ metadata }) => metadata ?? { namespace: '', uid: '' })
}
