// A missing mark is a fact only if its node is reporting. This tracks the keepers and users of an image that may merely be away.

import type { KeptImage } from '../../../base/core/kept-image.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import type { Clock } from '../../../base/core/ports.ts'

/** A keeper that restarts within 30 s announces its copies within this time, which still leaves time to replace one in a minute. */
export const restartMs = 40_000
/** A node that has been away for this long is not expected back. */
export const awayMs = 3_600_000
const maxRunners = 8

/** The state between two plans. Its times are monotonic. */
export interface ImageMemory {
  readonly keepers: readonly PeerId[]
  /** Some of the nodes on which the image was or may have been running. */
  readonly runners: readonly PeerId[]
  /** A missing keeper is not replaced until then. */
  readonly waitsUntilMs: number
  /** A keeper that this node has seen may return until then. */
  readonly absentUntilMs: number
  /** A new copy counts as a replacement until then. That includes a displaced one, which may have made way for a replacement. */
  readonly unsureUntilMs: number
  /** The image may be running on an absent node until then. */
  readonly mayRunUntilMs: number
  /** The time at which a surplus copy goes. */
  readonly releaseAtMs: number
}

export interface PlanMoment {
  readonly nowMs: number
  readonly wallMs: number
}

export const momentOf = (clock: Clock): PlanMoment => ({
  nowMs: clock.monotonicMs(),
  wallMs: Math.floor(clock.wallMs()),
})

/** A node knows nothing about the keepers that an image had before the node started, or before it heard of the image. */
export function firstMemory(
  { sinceMs }: KeptImage,
  started: PlanMoment,
  { nowMs, wallMs }: PlanMoment,
): ImageMemory {
  const waitsUntilMs = sinceMs < started.wallMs ? started.nowMs + restartMs : -Infinity
  const isNew = sinceMs >= Math.max(started.wallMs, wallMs - restartMs)
  return {
    keepers: [],
    runners: [],
    waitsUntilMs,
    absentUntilMs: waitsUntilMs,
    unsureUntilMs: isNew ? -Infinity : nowMs + awayMs,
    mayRunUntilMs: waitsUntilMs,
    releaseAtMs: Infinity,
  }
}

export function nextMemory(
  before: ImageMemory,
  seen: Pick<ImageMemory, 'keepers' | 'runners'> & { readonly reporters: ReadonlySet<PeerId> },
  nowMs: number,
): ImageMemory {
  const hasFewer = seen.keepers.length < before.keepers.length
  const hasAbsent = (kind: 'keepers' | 'runners') =>
    before[kind].some((peerId) => !seen.reporters.has(peerId) && !seen[kind].includes(peerId))
  return {
    keepers: seen.keepers,
    runners: seen.runners.slice(0, maxRunners),
    waitsUntilMs: hasFewer ? nowMs + restartMs : before.waitsUntilMs,
    absentUntilMs: hasAbsent('keepers') ? nowMs + awayMs : before.absentUntilMs,
    unsureUntilMs: hasFewer || hasAbsent('keepers') ? nowMs + awayMs : before.unsureUntilMs,
    mayRunUntilMs: hasAbsent('runners') ? nowMs + awayMs : before.mayRunUntilMs,
    releaseAtMs: before.releaseAtMs,
  }
}
