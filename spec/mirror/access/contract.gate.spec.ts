import { test } from 'node:test'
import { recoverySamples } from './histories/contract/recovery-samples.ts'
import {
  failureSamples,
  namespaceSample,
  outageSamples,
  podSamples,
  samples,
  slowCacheSample,
  tagSamples,
  withdrawalSample,
} from './histories/contract/samples.ts'
import { assertRules, withPods } from './histories/contract/simulate.ts'

for (const [title, steps] of Object.entries({ ...podSamples, ...recoverySamples }))
  test(title, () => assertRules(withPods(steps)))

for (const [title, steps] of Object.entries({ ...samples, ...tagSamples, ...failureSamples }))
  test(`a cluster keeps the contract ${title}`, () => assertRules({ seed: 0, steps, checksPerStep: 3 }))

for (const [title, steps] of Object.entries({ ...samples, ...tagSamples }))
  test(`a cluster with containers keeps the contract ${title}`, () =>
    assertRules({ seed: 0, steps, checksPerStep: 1, runsContainers: true }))

for (const [title, steps] of Object.entries(outageSamples))
  test(`a cluster without a second entry in hosts.toml keeps the contract ${title}`, () =>
    assertRules({ seed: 0, steps, checksPerStep: 1, hasSecondEntry: false }))

test('a cluster keeps the contract with a slow cache before a dead registry', () =>
  assertRules({ seed: 0, steps: slowCacheSample, checksPerStep: 1 }))

test('a cluster keeps the contract through a block, a declared outage, a healthy minute and a refusal', () =>
  assertRules({ seed: 0, steps: withdrawalSample, checksPerStep: 1 }))

test('two namespaces on one moving tag each get their own build in an outage', () =>
  assertRules({ seed: 0, steps: namespaceSample, checksPerStep: 1, runsContainers: true }))
