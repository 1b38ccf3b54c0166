import { isDeepStrictEqual } from 'node:util'
import { overridesTemplate } from './manual-changes.ts'
import type { DaemonSetObject } from './objects.ts'
import { hasPauseLabel, isPausedByCommand } from './paused.ts'

/** The effect of a plan on Starling's pods. */
export type PodEffect = 'start' | 'keep running' | 'restart' | 'restart on deletion' | 'stop' | 'stay paused'

/**
 * Kubernetes replaces the pods after any change to their template, so this compares the rendered manifests instead of values.
 * @param running the DaemonSet in the cluster
 * @param applied the manifest from which it came
 */
export function podEffect(
  running: DaemonSetObject | undefined,
  applied: DaemonSetObject | undefined,
  planned: DaemonSetObject,
): PodEffect {
  const hasPods = running !== undefined && !hasPauseLabel(running) && !isPausedByCommand(running)
  if (hasPauseLabel(planned)) return hasPods ? 'stop' : 'stay paused'
  if (!hasPods) return 'start'
  // Without Helm, the tool that applies the manifests owns their fields, and may have changed them in an overlay.
  const usesHelm = running.metadata.managedFields?.some(({ manager }) => manager.startsWith('helm'))
  const undoesChange = usesHelm && overridesTemplate(running, planned)
  if (isDeepStrictEqual(applied?.spec.template, planned.spec.template) && !undoesChange) return 'keep running'
  return planned.spec.updateStrategy?.type === 'OnDelete' ? 'restart on deletion' : 'restart'
}
