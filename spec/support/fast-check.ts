/** fast-check with a fixed seed, so that a commit always gets the same result. `STARLING_SIM_SEED` selects another. */
import * as fc from 'fast-check'
import { simulationSeed } from '../sim/random.ts'

fc.configureGlobal({ seed: simulationSeed(1) })

export { fc }
