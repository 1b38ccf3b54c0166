import { builtBin } from '../../support/built.ts'

/** The builds to measure: the `bin/starling.js` that `STARLING_BASELINE` names, if any, and this one. */
export async function builds(): Promise<[name: string, bin: string][]> {
  const baseline = process.env.STARLING_BASELINE
  const current: [string, string] = ['Starling', await builtBin()]
  return baseline === undefined ? [current] : [['Baseline', baseline], current]
}
