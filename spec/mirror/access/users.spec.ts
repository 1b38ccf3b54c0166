// How a decision in an outage tells a user from another client with the same names.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { obstacleOf } from '../../../lib/mirror/admission/reasons.ts'
import { allows, decide, digest, held, image, newer, pod, running } from './namespace-decisions.ts'

const shop = [pod('shop')]

describe('a record', () => {
  it('is void if it is older than its namespace, even in a declared outage', async () => {
    assert.equal(await allows(shop, { createdMs: { shop: 1000 } }), true)
    for (const isDeclared of [false, true])
      assert.deepEqual(await decide(shop, { createdMs: { shop: 1001 }, isDeclared }), {
        state: 'no-pod',
        lacks: 'record',
      })
  })

  it('does not count if the namespace cannot be read', async () => {
    for (const createdMs of ['unreadable', Number.NaN] as const)
      assert.equal(await allows(shop, { createdMs: { shop: createdMs } }), false)
  })

  it('that cannot be checked is blamed on the API server, and neither on its pod nor on its namespace', async () => {
    const ran = { shop: [digest], bank: [digest] }
    for (const unread of ['shop', 'bank']) {
      const decision = await decide([...shop, running('bank')], {
        ran,
        createdMs: { [unread]: 'unreadable' },
      })
      assert.deepEqual(decision, { state: 'unread-namespace' })
      const { reason, fix } = obstacleOf({ ...held, reference: 'latest' }, decision) ?? assert.fail()
      assert.match(reason, /cannot read the namespace/)
      assert.match(fix, /API server.*get namespaces/)
    }
  })

  it("of an earlier tenant does not let a new one's pod share another namespace's pull", async () => {
    const situation = { ran: { shop: [digest], bank: [digest] }, createdMs: { bank: 2000 } }
    assert.deepEqual(await decide([...shop, running('bank')], situation), {
      state: 'no-record',
      pod: 'bank/api',
    })
  })
})

describe('an attempt without credentials', () => {
  const anonymous = { credentials: 'none' } as const
  const withoutSecrets = pod('shop', { containers: [{ name: 'app', image }], imagePullSecrets: [] })

  it('gets no private image for a pod that names secrets, and the reason names its Secret', async () => {
    for (const situation of [
      anonymous,
      { credentials: 'untestable' },
      { ...anonymous, entry: 'first', silence: 'silent' },
    ] as const) {
      const decision = await decide(shop, situation)
      assert.deepEqual(decision, { state: 'no-credentials', secret: 'shop/b' })
      assert.equal(obstacleOf(held, decision)?.subject, 'secret shop/b')
    }
  })

  for (const [title, situation] of [
    ["containerd has the node's credentials", { credentials: 'containerd' }],
    ['the outage is declared', { ...anonymous, isDeclared: true }],
    ['the build was public', { ...anonymous, withdrawn: { [digest]: 'refused' } }],
    ['the build is public', { ...anonymous, publicBuild: digest }],
    ['any pod may pull in an outage', { ...anonymous, mode: 'true' }],
  ] as const)
    it(`is served without a test if ${title}`, async () => {
      const requests: string[] = []
      assert.equal(await allows(shop, { ...situation, requests }), true)
      assert.ok(!requests.includes('credentials'))
    })

  it('may be that of a waiting user without secrets', async () => {
    const situation = { ...anonymous, ran: { shop: [digest] }, hasRunWithoutSecrets: true }
    assert.equal(await allows([...shop, withoutSecrets], situation), true)
  })
})

it('a pull that the registry may serve waits neither for a namespace nor for a test', async () => {
  const requests: string[] = []
  for (const entry of ['first', 'second'] as const)
    assert.equal(await allows(shop, { isDown: false, entry, requests }), false)
  assert.deepEqual(requests, [])
  assert.equal(await allows(shop, { requests }), true)
  assert.deepEqual(requests, ['shop', 'credentials'])
})

it("a node's newer build blocks an older one only if a pod has run it", async () => {
  assert.equal(await allows(shop, { own: newer }), true)
  assert.deepEqual(await decide(shop, { own: newer, ran: { shop: [digest], bank: [newer] } }), {
    state: 'older-build',
    pod: 'shop/api',
  })
})
