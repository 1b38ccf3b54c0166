import { builtBin } from '../../support/built.ts'
import { releasedBin } from '../../support/released.ts'

/** The builds to measure: the released commit or the `bin/starling.js` that `STARLING_BASELINE` names, and this one. */
export async function builds(): Promise<[name: string, bin: string][]> {
  const baseline = process.env.STARLING_BASELINE
  const current: [string, string] = ['Starling', await builtBin()]
  if (baseline === undefined) return [current]
  return [['Baseline', /^[0-9a-f]{7,40}$/.test(baseline) ? await releasedBin(baseline) : baseline], current]
}
