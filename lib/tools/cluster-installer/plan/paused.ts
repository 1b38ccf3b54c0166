// A paused DaemonSet matches no node. The chart value `paused` adds a label to its node selector. `kubectl starling pause` sets its
// `nodeName` instead, which Helm does not manage, and so keeps in an upgrade or a rollback.

import type { DaemonSetObject } from './objects.ts'
import type { ChartValues } from './values.ts'

/** Kubernetes then stops all pods together, whatever their state. The node selector would not do, because it has a single owner. */
export const pausedNodeName = 'paused.starling.invalid'
export const pausedLabel = 'starling/paused'

export const hasPauseLabel = (agent: DaemonSetObject | undefined): boolean =>
  agent?.spec.template.spec.nodeSelector?.[pausedLabel] !== undefined

export const withoutPauseLabel = <T>(selector: Readonly<Record<string, T>> | null | undefined) =>
  Object.fromEntries(Object.entries(selector ?? {}).filter(([label]) => label !== pausedLabel))

export const isPausedByCommand = (agent: DaemonSetObject | undefined): boolean =>
  agent?.spec.template.spec.nodeName === pausedNodeName

/** Whether either kind of pause applies. */
export const hasStoppedPods = (agent: DaemonSetObject): boolean =>
  hasPauseLabel(agent) || isPausedByCommand(agent)

/**
 * Whether the node selector pauses the release. If its DaemonSet exists, that decides: a patch can start such a pause, and
 * `kubectl starling resume` can end it, without changing the values.
 */
export function isPaused(values: ChartValues, agent?: DaemonSetObject): boolean {
  if (agent !== undefined) return hasPauseLabel(agent)
  return values.paused === true || Boolean(values.nodeSelector?.[pausedLabel])
}

/** The values that run the pods. */
export function resumedValues({ paused: _, ...values }: ChartValues): ChartValues {
  if (!isPaused(values)) return values
  const { nodeSelector, ...others } = values
  const remaining = withoutPauseLabel(nodeSelector)
  return Object.keys(remaining).length === 0 ? others : { ...others, nodeSelector: remaining }
}

export const pausedValues = (values: ChartValues): ChartValues => ({ ...resumedValues(values), paused: true })
