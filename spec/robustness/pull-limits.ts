import type { QuarantineView } from '../../lib/base/core/ops-view.ts'
import type { measure } from '../support/limits.ts'

/** A pull through the mirror may take this much longer than its control. */
export const toleranceMs = 10_000

/** A round keeps its fault for this long, so a later pull may have hung until the repair. */
export const hangMs = 3 * toleranceMs

export interface PullResult {
  readonly machine: string
  readonly durationMs: number
  readonly error?: string
  /** The error's gRPC status. */
  readonly code?: number | undefined
}

/** A pull through the mirror, and the pull without the mirror that it must keep up with. */
export interface Comparison {
  readonly pull: PullResult
  readonly control: Pick<PullResult, 'machine' | 'durationMs'>
  /** The fault ended the first attempt, so `pull` is the retry. */
  readonly isRetry?: boolean
}

/** A quarantine, and the node that imposed it. */
export interface Quarantine extends Pick<QuarantineView, 'name' | 'digest'> {
  readonly by: string
}

export const mebibytes = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`
export const seconds = (durationMs: number): string => `${(durationMs / 1000).toFixed(1)} s`

/** The comparison in which the pull is furthest behind its control. */
function latestOf(comparisons: readonly Comparison[]): Comparison {
  return comparisons.reduce((latest, one) => (delayMsOf(one) > delayMsOf(latest) ? one : latest))
}

export const delayMsOf = ({ pull, control }: Comparison): number => pull.durationMs - control.durationMs

/** The arguments of `measure` for the latest pull. */
export function latenessOf(name: string, comparisons: readonly Comparison[]): Parameters<typeof measure> {
  const { pull, control } = latestOf(comparisons)
  return [
    `${name}: latest pull (ms)`,
    pull.durationMs,
    { atMost: control.durationMs + toleranceMs },
    control.durationMs,
  ]
}

/** Describes each pull that failed, or that was more than `maxDelayMs` late. */
export function violationsOf(comparisons: readonly Comparison[], maxDelayMs = toleranceMs): string[] {
  return comparisons.flatMap(({ pull, control }) => {
    if (pull.error !== undefined)
      return [`${pull.machine} failed after ${seconds(pull.durationMs)}: ${pull.error}`]
    if (pull.durationMs <= control.durationMs + maxDelayMs) return []
    return [
      `${pull.machine} took ${seconds(pull.durationMs)}, but ${control.machine} took ${seconds(control.durationMs)}`,
    ]
  })
}

/** Describes the excess, if the mirror nodes received more from the registry than the round's limit. */
export function registryViolations(receivedBytes: number, limitBytes: number): string[] {
  if (receivedBytes <= limitBytes) return []
  return [
    `the nodes received ${mebibytes(receivedBytes)} from the registry, but the limit is ${mebibytes(limitBytes)}`,
  ]
}

/** Describes each quarantine that is not for the layer that the fault damaged, on the node where it did so. */
export function quarantineViolations(
  quarantines: readonly Quarantine[],
  damage: Omit<Quarantine, 'by'> | undefined,
): string[] {
  return quarantines
    .filter(({ name, digest }) => name !== damage?.name || digest !== damage.digest)
    .map(({ by, name, digest }) => `${by} quarantined ${name}, whose copy of ${digest} was intact`)
}
