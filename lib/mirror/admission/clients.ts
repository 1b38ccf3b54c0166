// Turns one listing of the node's pods into the facts of `admit`.

import { type PodFacts, type PodSandbox, userIdOf } from '../../base/core/pods.ts'
import {
  haveAllFailed,
  mayHidePull,
  type PulledName,
  pullingPods,
  refreshingPods,
} from '../access/rules/pulling-pods.ts'
import type { Clients } from './facts.ts'

/** See `pullingPods` and `Clients.isRefresh`. */
export type Pullers = ReturnType<typeof pullingPods> & { readonly isRefresh?: true }

export const podName = ({ namespace, name }: PodFacts): string => `${namespace}/${name}`

/** @param listSandboxes is called only if a running pod may be repeating the pull */
export async function pullersAmong(
  pods: readonly PodFacts[],
  name: PulledName,
  listSandboxes: () => Promise<readonly PodSandbox[]>,
  listFinished: () => Promise<readonly PodFacts[]>,
): Promise<Pullers> {
  const { naming, waiting } = pullingPods(pods, name)
  const refreshing = waiting.length === 0 ? refreshingPods(naming, name) : []
  if (refreshing.length === 0) return { naming, waiting }
  const sandboxes = await listSandboxes()
  // A finished pod keeps its sandbox, but the first list omits it.
  const mayHide =
    mayHidePull(sandboxes, pods, naming) &&
    mayHidePull(sandboxes, [...pods, ...(await listFinished())], naming)
  return mayHide ? { naming, waiting } : { naming, waiting: refreshing, isRefresh: true }
}

export function clientsOf({ waiting, isRefresh }: Pullers, name: PulledName): Clients {
  return {
    waiting: waiting.map(podName),
    namespaces: [...new Set(waiting.map(({ namespace }) => namespace))],
    isRefresh: isRefresh === true,
    haveSeveralSecrets: waiting.some(({ pullSecrets }) => pullSecrets.length > 1),
    haveAllFailed: haveAllFailed(waiting, name),
    secret: waiting.every(({ pullSecrets }) => pullSecrets.length > 0)
      ? waiting.map(({ namespace, pullSecrets }) => `${namespace}/${pullSecrets[0]}`)[0]
      : undefined,
  }
}

/** Groups the pods that name the image by their namespace and their secrets. */
export function usersAmong({ naming, waiting }: Pullers) {
  return [...Map.groupBy(naming, userIdOf)].map(([userId, pods]) => {
    const waiter = pods.find((pod) => waiting.includes(pod))
    return { userId, first: pods[0]!, pod: podName(pods[0]!), waiter: waiter && podName(waiter) }
  })
}
