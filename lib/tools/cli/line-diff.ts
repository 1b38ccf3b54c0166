/** One line of a diff. The index refers to the new text for `+`, and to the old text otherwise. */
export type LineStep = readonly [sign: ' ' | '-' | '+', index: number]

/** Computes a diff by longest common subsequence. It takes quadratic time, so use it only for small files. */
export function diffLines(before: readonly string[], after: readonly string[]): LineStep[] {
  const common = Array.from({ length: before.length + 1 }, () => new Uint32Array(after.length + 1))
  const at = (i: number, j: number) => common[i]?.[j] ?? 0
  for (let i = before.length - 1; i >= 0; i -= 1) {
    for (let j = after.length - 1; j >= 0; j -= 1) {
      const row = common[i]
      if (row !== undefined)
        row[j] = before[i] === after[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1))
    }
  }
  const steps: LineStep[] = []
  let [i, j] = [0, 0]
  while (i < before.length || j < after.length) {
    if (i < before.length && j < after.length && before[i] === after[j]) {
      steps.push([' ', i])
      i += 1
      j += 1
    } else if (i < before.length && (j === after.length || at(i + 1, j) >= at(i, j + 1))) {
      steps.push(['-', i++])
    } else steps.push(['+', j++])
  }
  return steps
}
