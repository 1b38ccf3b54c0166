import { diff } from 'node:util'

/** One line of a diff. The index refers to the new text for `+`, and to the old text otherwise. */
export type LineStep = readonly [sign: ' ' | '-' | '+', index: number]

/** Returns indexes instead of lines, so that the caller can print a redacted form of each line. */
export function diffLines(before: readonly string[], after: readonly string[]): LineStep[] {
  // `diff` throws for two empty lists.
  if (before.length + after.length === 0) return []
  let [old, fresh] = [0, 0]
  return diff(before, after).map(([operation]) => {
    if (operation === -1) return ['+', fresh++]
    if (operation === 0) fresh++
    return [operation === 0 ? ' ' : '-', old++]
  })
}
