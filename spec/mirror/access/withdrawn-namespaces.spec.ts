import assert from 'node:assert/strict'
import { it } from 'node:test'
import { allows, decide, digest, image, newer, pod } from './namespace-decisions.ts'

const refused = { isDown: false, withdrawn: { [digest]: 'refused' }, hasTriedAll: true } as const
const blocked = { withdrawn: { [digest]: 'blocked' } } as const

for (const [title, pods, situation, state] of [
  ['goes to a namespace that has run it', [pod('shop')], refused, 'served'],
  ['goes to no namespace that has not run it', [pod('shop'), pod('bank')], refused, 'no-record'],
  ['is first left to the registry', [pod('shop')], { ...refused, entry: 'first' }, 'unproven'],
  ["waits for a pod's further secrets", [pod('shop')], { ...refused, hasTriedAll: false }, 'untried'],
  [
    "does not wait for a pod's further secrets in an outage",
    [pod('shop')],
    { ...refused, hasTriedAll: false, isDown: true },
    'served',
  ],
  [
    "does not wait for a pod's further secrets if it is pulled by digest",
    [pod('shop', { containers: [{ name: 'app', image: `${image}@${digest}` }] })],
    { ...refused, hasTriedAll: false, reference: digest },
    'served',
  ],
  ['opens no newer private build', [pod('shop')], { ...refused, ran: { shop: [digest, newer] } }, 'unproven'],
  ['goes to no standalone host', [], { ...refused, isHost: true }, 'no-pod'],
] as const)
  it(`a refused public image ${title}`, async () =>
    assert.equal((await decide(pods, situation)).state, state))

it('a blocked image goes neither to its namespace nor to a standalone host, even in an outage', async () => {
  assert.deepEqual(
    [await allows([pod('shop')], blocked), await allows([], { ...blocked, isHost: true })],
    [false, false],
  )
})
