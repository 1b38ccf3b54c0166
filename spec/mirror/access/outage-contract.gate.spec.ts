import assert from 'node:assert/strict'
import { test } from 'node:test'
import { simulationSeed } from '../../sim/random.ts'
import { isGate } from '../../support/scope.ts'
import { runContractHistory } from './histories/contract/run.ts'
import { startSimulatedContract } from './histories/contract/simulated-world.ts'
import { randomKeepSteps, randomNamespaceSteps, randomTagSteps } from './histories/contract/steps.ts'
import { describeFinding } from './histories/run.ts'

const firstSeed = simulationSeed(1)

for (const [title, plan, seeds] of [
  [
    "a tag gets the registry's build, and the newest one only if containerd fails there",
    { steps: 24, generate: randomTagSteps },
    40,
  ],
  [
    'kept copies outlast garbage collection and a full disk, and change neither access nor tags',
    { steps: 30, generate: randomKeepSteps, runsContainers: true },
    10,
  ],
  [
    'an outage opens a private build to the namespaces that have run it, and to no others',
    { steps: 40, generate: randomNamespaceSteps, runsContainers: true },
    10,
  ],
] as const)
  test(title, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] })
    for (
      let seed = firstSeed;
      seed < firstSeed + Number(process.env.STARLING_SIM_RUNS ?? (isGate ? seeds / 2 : seeds));
      seed++
    ) {
      await using world = await startSimulatedContract()
      const finding = await runContractHistory(world, { seed, checksPerStep: 1, ...plan })
      if (finding !== undefined) assert.fail(describeFinding('credentials', seed, finding))
    }
  })
