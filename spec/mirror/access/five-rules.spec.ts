import { test } from 'node:test'
import { hostSample, quickPodSamples } from './histories/contract/samples.ts'
import { assertRules, simulations, withPods } from './histories/contract/simulate.ts'
import { userSamples } from './histories/contract/user-samples.ts'

for (const [title, steps] of Object.entries({ ...quickPodSamples, ...userSamples }))
  test(title, () => assertRules(withPods(steps)))

test('a host without a kubelet gets public images in an outage, and no private one', () =>
  assertRules({ ...simulations.hosts, seed: 0, steps: hostSample }))
