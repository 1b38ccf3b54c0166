import type { PodSandbox, RunningContainer } from '../../../base/core/pods.ts'
import { ContainerdClient, isUnimplemented } from './client.ts'
import { methodOf } from './protocol.ts'

interface SandboxMessage {
  readonly metadata: PodSandbox | null
  readonly annotations: Readonly<Record<string, string>>
}

const criRunning = 1

/** The kubelet overwrites this annotation, so a pod's author cannot set it. */
const isStatic = ({ annotations }: SandboxMessage) =>
  ['file', 'http'].includes(annotations['kubernetes.io/config.source'] ?? '')

async function listSandboxes(client: ContainerdClient): Promise<readonly SandboxMessage[]> {
  const method = methodOf<object, { items: readonly SandboxMessage[] }>(
    'runtime.v1.RuntimeService',
    'ListPodSandbox',
  )
  return (await client.unary(method, {}, undefined)).items
}

/**
 * Lists CRI's sandboxes in any state, except those of static pods.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function listPodSandboxes(socket: string): Promise<PodSandbox[]> {
  using client = new ContainerdClient(socket)
  const items = await listSandboxes(client)
  return items.filter((item) => !isStatic(item)).map(({ metadata }) => metadata ?? { namespace: '', uid: '' })
}

/** @throws StarlingError STORE_UNAVAILABLE */
export async function listRunningContainers(socket: string): Promise<RunningContainer[]> {
  using client = new ContainerdClient(socket)
  const running = (await client.criContainers({})).filter(({ state }) => state === criRunning)
  return running.map(({ metadata, labels }) => ({
    name: metadata?.name ?? '',
    uid: labels['io.kubernetes.pod.uid'] ?? '',
  }))
}

/**
 * Whether containerd has any pod, and the inode of its PID namespace. Without the CRI plugin, it has no pod.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function readPodFacts(socket: string): Promise<{ hasSandboxes: boolean; pidns: number }> {
  using client = new ContainerdClient(socket)
  const sandboxes = await listSandboxes(client).catch((error: Error) => {
    if (!isUnimplemented(error.cause)) throw error
    return []
  })
  return { hasSandboxes: sandboxes.length > 0, pidns: (await client.process()).pidns }
}
