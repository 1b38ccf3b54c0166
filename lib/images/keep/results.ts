import { affects, type Changed } from '../../base/core/changes.ts'
import type { KeptImage } from '../../base/core/kept-image.ts'
import type { ShortImage } from './status.ts'

/** The result of an image's latest plan. */
export interface Result {
  /** It holds until `dueMs`, or until one of these changes. Without them, every plan includes the image. */
  inputs?: readonly string[]
  dueMs: number
  short?: ShortImage
  unkept?: KeptImage | undefined
  exposed?: KeptImage
  /** Its copy has a blob for which `isForeign` holds. */
  reusable?: KeptImage
}

/** Whether another plan would have the same result. */
export function holds(result: Result | undefined, changed: Changed, nowMs: number): boolean {
  return result?.inputs !== undefined && nowMs < result.dueMs && !affects(changed, result.inputs)
}

export function combine(results: Iterable<Result | undefined>) {
  const all = {
    dueMs: Infinity,
    short: [] as ShortImage[],
    exposed: [] as KeptImage[],
    unkept: [] as KeptImage[],
  }
  for (const result of results) {
    all.dueMs = Math.min(all.dueMs, result?.dueMs ?? Infinity)
    if (result?.short) all.short.push(result.short)
    if (result?.exposed) all.exposed.push(result.exposed)
    if (result?.unkept) all.unkept.push(result.unkept)
  }
  return all
}
