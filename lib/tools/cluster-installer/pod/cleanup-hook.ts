// The two steps of the chart's hook for `helm uninstall`. After an error, the kubelet repeats a step.

import { setTimeout as delay } from 'node:timers/promises'
import { type ApiClient, getJson, responseError } from '../../../adapters/kubernetes/api-client.ts'
import { ContainerdClient } from '../../../adapters/stores/containerd/client.ts'
import { type PodName, pinningPods } from '../../../adapters/stores/containerd/pod-pins.ts'
import { someOf } from '../../../base/core/some-of.ts'
import { releaseImages } from '../../../node/release-images.ts'
import { nameLabel, type PodObject } from '../plan/objects.ts'
import { nodeOf } from '../plan/rollout.ts'
import { restoreHosts } from './clean-node.ts'

export interface DaemonSetName {
  readonly namespace: string
  readonly name: string
}

interface DaemonSetState {
  readonly metadata: { readonly deletionTimestamp?: string }
  readonly spec: { readonly selector: { readonly matchLabels: Readonly<Record<string, string>> } }
  readonly status: {
    readonly observedGeneration?: number
    readonly desiredNumberScheduled: number
    readonly numberReady: number
  }
}

const realTime = { now: () => performance.now(), pause: () => delay(1000) }
/** A live kubelet accepts a pod within this time. */
const acceptMs = 20_000
/** Allows for an agent's grace period, and for the cleanup. */
const finishMs = 60_000
/** Each request has a timeout of its own. */
const { signal } = new AbortController()

const pathOf = ({ namespace, name }: DaemonSetName) =>
  `/apis/apps/v1/namespaces/${namespace}/daemonsets/${name}`

async function listPods(api: ApiClient, namespace: string, labelSelector: string, fieldSelector: string) {
  const query = new URLSearchParams({ labelSelector, fieldSelector, limit: '100' })
  const path = `/api/v1/namespaces/${namespace}/pods?${query}`
  return (await getJson<{ readonly items: readonly PodObject[] }>(api, path, signal)).items
}

/**
 * Cleans up a node as `kubectl starling uninstall` does, once its agent has stopped. That this step runs proves no uninstallation,
 * because an interrupted Helm leaves the hook behind, and another release may own the node's copies.
 * @returns the outcome, for the pod's log
 * @throws Error if a fact is unknown, or if the agent does not stop
 */
export async function releaseNode(
  api: ApiClient,
  agent: DaemonSetName,
  node: { readonly name: string; readonly socket: string; readonly certsDir: string | undefined },
  time = realTime,
): Promise<string> {
  for (const startedMs = time.now(); ; await time.pause()) {
    const pods = await listPods(api, agent.namespace, `${nameLabel}=starling`, `spec.nodeName=${node.name}`)
    if (await isInstalled(api, agent)) return `Changed nothing, because the DaemonSet ${agent.name} exists.`
    if (pods.length === 0) break
    if (time.now() - startedMs > finishMs)
      throw new Error(`the pod ${pods[0]?.metadata.name} has not stopped`)
  }
  using client = new ContainerdClient(node.socket)
  const isOwn = ({ namespace, name }: PodName) =>
    namespace === agent.namespace && name.replace(/-\w+$/, '') === agent.name
  if (!(await pinningPods(client)).some(isOwn))
    return "Changed nothing, because no pin shows that this node's last Starling pod was of this release."
  if (node.certsDir !== undefined) await restoreHosts(node.certsDir)
  await releaseImages(node.socket)
  return 'Cleaned up this node.'
}

/** In a foreground deletion, the object remains for as long as the pod of a dead node. */
async function isInstalled(api: ApiClient, agent: DaemonSetName): Promise<boolean> {
  const response = await api('GET', pathOf(agent), signal)
  if (response.status === 404) return false
  if (response.status !== 200) throw responseError(response)
  return (JSON.parse(response.text) as DaemonSetState).metadata.deletionTimestamp === undefined
}

/**
 * Waits until `releaseNode` has succeeded on every node, or until the remaining nodes make no progress.
 * @returns the outcome, which Helm prints
 */
export async function awaitRelease(api: ApiClient, hook: DaemonSetName, time = realTime): Promise<string> {
  for (let lastReady = -1, sinceMs = time.now(); ; await time.pause()) {
    const { spec, status } = await getJson<DaemonSetState>(api, pathOf(hook), signal)
    if (status.observedGeneration === undefined) continue
    const { numberReady, desiredNumberScheduled } = status
    const summary = `The cleanup has finished on ${numberReady} of ${desiredNumberScheduled} nodes.`
    if (numberReady >= desiredNumberScheduled) return summary
    if (numberReady > lastReady) [lastReady, sinceMs] = [numberReady, time.now()]
    const quietMs = time.now() - sinceMs
    if (quietMs < acceptMs) continue
    const labels = Object.entries(spec.selector.matchLabels).map((pair) => pair.join('='))
    const pending = await listPods(api, hook.namespace, labels.join(), 'status.phase=Pending')
    if (quietMs < finishMs && pending.some(({ status }) => 'startTime' in status)) continue
    return `${summary} For ${someOf(pending.map(nodeOf)) || 'the others'}, see docs/kubernetes/uninstall.md#clean-up-a-node-manually`
  }
}
