import { builtBin } from '../../support/built.ts'
import { releasedBin } from '../../support/released.ts'

/** The builds to measure: the `bin/starling.js` that `STARLING_BASELINE` names, or with `released` the last release, and this one. */
export async function builds(): Promise<[name: string, bin: string][]> {
  const baseline = process.env.STARLING_BASELINE
  const current: [string, string] = ['Starling', await builtBin()]
  if (baseline === undefined) return [current]
  return [['Baseline', baseline === 'released' ? await releasedBin() : baseline], current]
}
