import assert from 'node:assert/strict'
import { it } from 'node:test'
import { decide, digest, failed, pod, type Situation } from './namespace-decisions.ts'

const neverResponded = { facts: { hasNeverResponded: true } }

for (const mode of ['false', 'namespaces'])
  it(`with duringOutage: ${mode}, a host gets no private image in an outage or under a rate limit`, async () => {
    for (const situation of [{}, { isDeclared: true }, { isDown: false, limits: 'anonymous' }] as const)
      assert.deepEqual(await decide([], { mode, isHost: true, ...situation }), { state: 'no-pod' })
  })

const host = { isHost: true } as const
const isUp = { isDown: false } as const
const limited = { ...isUp, limits: 'anonymous', hasTriedAll: true } as const

for (const [title, pods, situation, proof] of [
  ['in a confirmed outage', [], host, 'confirmed'],
  ['without the API server', undefined, {}, 'confirmed'],
  ['from a silent registry', [], { ...host, ...isUp, entry: 'first', silence: 'silent' }, 'confirmed'],
  ['behind a web page', [], { ...host, ...isUp, entry: 'first', silence: 'page' }, 'page'],
  ['after a declaration', [], { ...host, ...isUp, ...neverResponded, isDeclared: true }, 'declared'],
  ['without an endpoint', [], { ...host, ...isUp, entry: 'only', hasNoEndpoint: true }, 'no-endpoint'],
  ["after a server error in its pod's status", [failed('guest', 500)], isUp, 'reported'],
  ["after a rate limit in its pod's status", [failed('guest', 429)], limited, 'limited'],
  ['in an air gap, for a pod', [pod('guest')], { ...neverResponded, failsForContainerd: true }, 'confirmed'],
  ['in an air gap, on a host', [], { ...host, ...neverResponded, failsForContainerd: true }],
  ['while the registry responds', [pod('guest')], isUp],
  ['under a limit on anonymous requests', [], { ...host, ...limited }],
  [
    'that was public until a refusal',
    [pod('guest')],
    { ...isUp, hasTriedAll: true, withdrawn: { [digest]: 'refused' } },
  ],
  ['that the registry blocks', [], { ...host, withdrawn: { [digest]: 'blocked' } }],
  ['before the registry has had its attempt', [], { ...host, entry: 'first', isDeclared: true }],
  ['without a second entry', [], { ...host, entry: 'only' }],
] satisfies [string, object[] | undefined, Situation, string?][])
  it(`with duringOutage: true, a client without a record gets ${proof ? 'a' : 'no'} private image ${title}`, async () => {
    const decision = await decide(pods, { mode: 'true', ...situation })
    assert.deepEqual(
      decision.state === 'served' ? decision : undefined,
      proof && { state: 'served', digest, proof, namespaces: [] },
    )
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
