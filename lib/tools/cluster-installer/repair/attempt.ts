// Repairs one image on one node, with a temporary pod if a layer must come from the registry.

import { randomBytes } from 'node:crypto'
import type { Digest } from '../../../base/core/digest.ts'
import { describeError } from '../../../base/core/errors.ts'
import type { RepairFailure, RepairProgress } from '../../../base/core/repair.ts'
import type { PodObject } from '../plan/objects.ts'
import type { InstallerSession } from '../session.ts'
import { callAgent } from './agents.ts'
import { carrierPod, carrierResources, podEnd } from './plan/carrier-pod.ts'
import { carrierPodLabel } from './plan/pod-images.ts'
import type { RepairAttempt, RepairQueue } from './plan/queue.ts'

export interface AttemptOptions {
  /** Starling's pod on the user's node. */
  readonly agent: string
  readonly restored: ReturnType<RepairQueue['restoredOf']>
  onProgress(receivedBytes: number): void
}

export type AttemptResult = Pick<RepairProgress, 'restored' | 'failure'>

/** Removes its pod and its carrier in any case, also after Ctrl-C. Never rejects. */
export async function runAttempt(
  { tools, timeoutMs, report }: InstallerSession,
  { user }: RepairAttempt,
  { agent, restored, onProgress }: AttemptOptions,
): Promise<AttemptResult> {
  const id = randomBytes(6).toString('hex')
  const name = `${carrierPodLabel}-${id}`
  const workload = tools.inNamespace(user.pod.metadata.namespace ?? '')
  let hasPod = false
  let progress: RepairProgress | undefined

  /** Returns the last refusal, unless the cluster has admitted the pod. */
  async function createPod(carrier: Digest): Promise<string | undefined> {
    let refusal: string | undefined
    for (const resources of carrierResources(user)) {
      // An interrupted request could create the pod after its deletion.
      refusal = await workload
        .uninterruptible()
        .create([carrierPod(name, carrier, user, resources)])
        .then(() => undefined, describeError)
      if (refusal === undefined) break
    }
    return refusal
  }

  /** Returns the reason for giving up, unless the node has ended the repair. */
  async function follow(): Promise<ReturnType<typeof podEnd>> {
    let progressMs = performance.now()
    progress = await callAgent(tools, agent, 'repair-start', { id, image: user.target, restored })
    while (progress.phase === 'preparing' || progress.phase === 'carrier') {
      const { phase, carrier, receivedBytes }: RepairProgress = progress
      onProgress(receivedBytes)
      if (carrier !== undefined && !hasPod) {
        hasPod = true
        const refusal = await createPod(carrier)
        if (refusal !== undefined) return { code: 'POD_REFUSED', detail: admissionText(refusal, name) }
      } else if (carrier !== undefined) {
        const end = podEnd(await workload.find<PodObject>('pod', name))
        if (end !== undefined) return end
      }
      progress = await callAgent(tools, agent, 'repair-wait', { id, phase })
      if (progress.receivedBytes !== receivedBytes || progress.phase !== phase) progressMs = performance.now()
      else if (performance.now() - progressMs > timeoutMs) return stalled(hasPod, timeoutMs)
    }
    return undefined
  }

  const end = await follow().catch(
    (error): RepairFailure => ({ code: 'NODE_FAILED', detail: describeError(error) }),
  )
  if (hasPod)
    await workload
      .uninterruptible()
      .delete('pod', [name], '--wait=false')
      .catch((error) =>
        report(`Cannot delete the pod ${workload.namespace}/${name}: ${describeError(error)}`),
      )
  const request = { id, pullError: end && 'pullError' in end ? end.pullError : undefined }
  // An unreachable node ends the repair by itself.
  const last = await callAgent(tools.uninterruptible(), agent, 'repair-end', request).catch(() => null)
  const { phase, restored: layers = [], failure } = last ?? progress ?? {}
  if (phase === 'done') return { restored: layers }
  if (end !== undefined && 'code' in end) return { restored: layers, failure: end }
  return { restored: layers, failure: failure ?? { code: 'POD_FAILED', detail: end?.pullError ?? '' } }
}

/** Without the pod's random name, equal causes have equal texts. */
const admissionText = (message: string, pod: string) =>
  `the cluster refuses the temporary pod: ${message.replace(/^.*?error when creating "STDIN": /, '').replaceAll(pod, carrierPodLabel)}`

function stalled(hasPod: boolean, timeoutMs: number): RepairFailure {
  const detail = `no data has arrived for ${timeoutMs / 1000} s`
  return hasPod
    ? { code: 'POD_FAILED', detail: `${detail}; see the events of the namespace` }
    : { code: 'NODE_FAILED', detail: `${detail} from peers; another download may be running` }
}
