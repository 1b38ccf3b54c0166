/** V8's flags and `node:ffi` are not stable interfaces. Add a version only after running the `memory` benchmark on it. */
const testedMajors: readonly number[] = [26]

/** Whether a node may change V8's flags at run time, and call `malloc_trim`. */
export function mayTuneMemory(nodeVersion: string, env: NodeJS.ProcessEnv): boolean {
  const isOff = /^(off|false|no|0)$/i.test(env.STARLING_MEMORY_TUNING?.trim() ?? '')
  return !isOff && testedMajors.includes(Number.parseInt(nodeVersion, 10))
}
