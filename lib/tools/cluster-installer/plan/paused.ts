// A paused DaemonSet matches no node. The chart value `paused` adds a label to its node selector. `kubectl starling pause` sets its
// `nodeName` instead, which Helm does not manage, and so keeps in an upgrade or a rollback.

import type { DaemonSetObject } from './objects.ts'
import type { ChartValues } from './values.ts'

/** The same as in bin/kubectl-starling. */
export const pausedNodeName = 'paused.starling.invalid'
export const pausedLabel = 'starling/paused'
/** The manual of 0.11.0 patched the second label into the DaemonSet. */
const pauseLabels = [pausedLabel, 'starling-off']

export const pauseLabelsOf = (agent: DaemonSetObject | undefined): string[] =>
  pauseLabels.filter((label) => agent?.spec.template.spec.nodeSelector?.[label] !== undefined)

export const withoutPauseLabels = <T>(selector: Readonly<Record<string, T>> | null | undefined) =>
  Object.fromEntries(Object.entries(selector ?? {}).filter(([label]) => !pauseLabels.includes(label)))

export const isPausedByCommand = (agent: DaemonSetObject | undefined): boolean =>
  agent?.spec.template.spec.nodeName === pausedNodeName

/**
 * Whether the node selector pauses the release. If its DaemonSet exists, that decides: a patch can start such a pause, and
 * `kubectl starling resume` can end it, without changing the values.
 */
export function isPaused(values: ChartValues, agent?: DaemonSetObject): boolean {
  if (agent !== undefined) return pauseLabelsOf(agent).length > 0
  return values.paused === true || pauseLabels.some((label) => values.nodeSelector?.[label])
}

/** @param defaults a chart's values.yaml. The charts up to 0.11.0 reject the value `paused`. */
export const supportsPause = (defaults: ChartValues): boolean => Object.hasOwn(defaults, 'paused')

/** The values that run the pods, in any version of the chart. */
export function resumedValues({ paused: _, ...values }: ChartValues): ChartValues {
  if (!isPaused(values)) return values
  const { nodeSelector, ...others } = values
  const remaining = withoutPauseLabels(nodeSelector)
  return Object.keys(remaining).length === 0 ? others : { ...others, nodeSelector: remaining }
}

/** The values that pause the chart with these defaults. */
export function pausedValues(given: ChartValues, defaults: ChartValues): ChartValues {
  const values = resumedValues(given)
  if (supportsPause(defaults)) return { ...values, paused: true }
  return { ...values, nodeSelector: { ...values.nodeSelector, [pausedLabel]: 'true' } }
}
