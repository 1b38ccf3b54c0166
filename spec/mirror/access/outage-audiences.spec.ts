import assert from 'node:assert/strict'
import { it } from 'node:test'
import { decide, pod, type Situation } from './namespace-decisions.ts'

const neverResponded = { facts: { hasNeverResponded: true } }

for (const mode of ['false', 'namespaces'])
  it(`with duringOutage: ${mode}, a host gets no private image in an outage or under a rate limit`, async () => {
    for (const situation of [{}, { isDeclared: true }, { isDown: false, limits: 'anonymous' }] as const)
      assert.deepEqual(await decide([], { mode, isHost: true, ...situation }), { state: 'no-pod' })
  })

for (const [title, pods, situation, state] of [
  ['gets its image in an air gap', [pod('shop')], { ...neverResponded, failsForContainerd: true }, 'served'],
  [
    'gets nothing if only containerd reaches the registry',
    [pod('shop')],
    { ...neverResponded, failsForContainerd: false },
    'unproven',
  ],
  [
    'gets its image without an endpoint',
    [pod('shop')],
    { entry: 'only', hasNoEndpoint: true, isDown: false },
    'served',
  ],
  [
    'gets no other image without an endpoint',
    [pod('test')],
    { entry: 'only', hasNoEndpoint: true },
    'no-pod',
  ],
  ['gets nothing without a second entry', [pod('shop')], { entry: 'only' }, 'no-pod'],
] satisfies [string, object[], Situation, string][])
  it(`a namespace ${title}`, async () => assert.equal((await decide(pods, situation)).state, state))
