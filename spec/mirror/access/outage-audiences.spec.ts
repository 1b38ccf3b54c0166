import assert from 'node:assert/strict'
import { it } from 'node:test'
import { decide, digest, pod, type Situation } from './namespace-decisions.ts'

const host = (more: Situation = {}): Situation => ({
  mode: 'hosts',
  kubeletChecks: ['none', 'none'],
  ...more,
})
const neverResponded = { facts: { hasNeverResponded: true } }

for (const [title, situation, proof] of [
  ['in a confirmed outage', host(), 'confirmed'],
  ['from a silent registry', host({ entry: 'first', silence: 'silent', isDown: false }), 'confirmed'],
  ['after a declaration', host({ isDown: false, isDeclared: true }), 'declared'],
  ['without an endpoint', host({ entry: 'only', hasNoEndpoint: true, isDown: false }), 'no-endpoint'],
  ['in an air gap after a declaration', host({ ...neverResponded, isDeclared: true }), 'declared'],
  ['from a registry that has never responded', host({ ...neverResponded, failsForContainerd: true })],
  ['from such a registry if it is silent', host({ ...neverResponded, entry: 'first', silence: 'silent' })],
  ['while the registry responds', host({ isDown: false })],
  ['before the registry has had its attempt', host({ entry: 'first', isDeclared: true })],
  ['without a second entry', host({ entry: 'only' })],
  ['if only containerd reaches the registry', host({ ...neverResponded, failsForContainerd: false })],
  ['with a kubelet', host({ kubeletChecks: ['found', 'none'] })],
  ['if a kubelet starts meanwhile', host({ kubeletChecks: ['none', 'found'] })],
  ['with duringOutage: false', host({ mode: 'false' })],
  ['with duringOutage: namespaces', host({ mode: 'namespaces' })],
] satisfies [string, Situation, string?][])
  it(`a host gets ${proof ? 'a' : 'no'} private image ${title}`, async () => {
    const expected = proof ? { state: 'served', digest, proof, namespaces: [] } : { state: 'no-pod' }
    assert.deepEqual(await decide([], situation), expected)
  })

for (const [title, pods, situation, state] of [
  ['gets nothing with duringOutage: hosts', [pod('shop')], { mode: 'hosts' }, 'unproven'],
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
