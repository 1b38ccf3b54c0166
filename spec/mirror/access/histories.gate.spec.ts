import assert from 'node:assert/strict'
import { test } from 'node:test'
import { simulationSeed } from '../../sim/random.ts'
import { isGate } from '../../support/scope.ts'
import { modes } from './histories/model.ts'
import { describeFinding, runHistory } from './histories/run.ts'
import { startSimulatedWorld } from './histories/simulated-world.ts'

const firstSeed = simulationSeed(1)
const gateSeeds = { credentials: 15, list: 8 }

for (const mode of modes)
  test(`generated histories follow the manual's rules in the mode ${mode}`, async (t) => {
    // The world runs the periodic work itself, on its virtual clock.
    t.mock.timers.enable({ apis: ['setInterval'] })
    for (let seed = firstSeed; seed < firstSeed + (isGate ? gateSeeds[mode] : 60); seed++) {
      await using world = await startSimulatedWorld(mode)
      const finding = await runHistory(world, seed, 30)
      if (finding !== undefined) assert.fail(describeFinding(mode, seed, finding))
    }
  })
