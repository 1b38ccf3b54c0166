import assert from 'node:assert/strict'
import { test } from 'node:test'
import { simulationSeed } from '../../sim/random.ts'
import { isGate } from '../../support/scope.ts'
import { runContractHistory } from './histories/contract/run.ts'
import {
  failureSamples,
  namespaceSample,
  outageSamples,
  samples,
  tagSamples,
} from './histories/contract/samples.ts'
import { startSimulatedContract } from './histories/contract/simulated-world.ts'
import { describeFinding } from './histories/run.ts'

const firstSeed = simulationSeed(1)

for (const [title, steps] of Object.entries({ ...samples, ...tagSamples, ...failureSamples }))
  test(`a cluster keeps the contract ${title}`, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] })
    await using world = await startSimulatedContract()
    assert.equal(await runContractHistory(world, { seed: 0, steps, checksPerStep: 3 }), undefined)
  })

// The oracle expects copies of every image that has run, but `keepUsed` skips archives.
for (const [title, steps] of Object.entries({ ...samples, ...tagSamples }))
  if (!steps.some(({ type }) => type === 'load'))
    test(`a cluster with containers keeps the contract ${title}`, async (t) => {
      t.mock.timers.enable({ apis: ['setInterval'] })
      await using world = await startSimulatedContract()
      const plan = { seed: 0, steps, checksPerStep: 1, runsContainers: true }
      assert.equal(await runContractHistory(world, plan), undefined)
    })

test('a cluster pulls what a node without Starling pulls, and otherwise only public or imported images', async (t) => {
  // The world runs the periodic work itself, on its virtual clock.
  t.mock.timers.enable({ apis: ['setInterval'] })
  for (let seed = firstSeed; seed < firstSeed + (isGate ? 15 : 40); seed++) {
    await using world = await startSimulatedContract()
    const finding = await runContractHistory(world, { seed, steps: 24, checksPerStep: 3 })
    if (finding !== undefined) assert.fail(describeFinding('credentials', seed, finding))
  }
})

for (const [title, steps] of Object.entries(outageSamples))
  test(`a cluster without a second entry in hosts.toml keeps the contract ${title}`, async (t) => {
    t.mock.timers.enable({ apis: ['setInterval'] })
    await using world = await startSimulatedContract(false)
    assert.equal(await runContractHistory(world, { seed: 0, steps, checksPerStep: 1 }), undefined)
  })

test('two namespaces on one moving tag each get their own build in an outage', async (t) => {
  t.mock.timers.enable({ apis: ['setInterval'] })
  await using world = await startSimulatedContract()
  const plan = { seed: 0, steps: namespaceSample, checksPerStep: 1, runsContainers: true }
  assert.equal(await runContractHistory(world, plan), undefined)
})
