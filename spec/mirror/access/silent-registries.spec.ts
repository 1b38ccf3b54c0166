import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { TagCheck } from '../../../lib/base/core/tag-check.ts'
import { SilentRegistries } from '../../../lib/mirror/access/silent-registries.ts'
import { elapse } from '../../support/elapse.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const image = { registry: 'r.test', repository: 'app', reference: 'main', digest: fakeDigest('app') }
const silent: TagCheck = { state: 'down', problem: '', isSilent: true }
const challenge: TagCheck = { state: 'refused', hasCredentials: false }
const never = new Promise<never>(() => {})

function setUp() {
  const state = {
    check: silent as TagCheck | Promise<TagCheck>,
    peers: true as boolean | Promise<boolean>,
    fails: true as boolean | Promise<boolean>,
    queries: 0,
    nowMs: 0,
    hasPage: false,
    wasSilent: true,
    hasJustRefused: false,
    hasLaterSecret: false,
  }
  const silence = new SilentRegistries({
    check: async () => state.check,
    fails: async () => state.fails,
    hasJustRefused: () => state.hasJustRefused,
    hasLaterSecret: async () => state.hasLaterSecret,
    hasSilentEndpoint: () => state.wasSilent,
    async confirmOutage() {
      state.queries += 1
      return state.peers
    },
    hasPage: (_, check) => 'page' in check && state.hasPage,
    clock: { monotonicMs: () => state.nowMs, wallMs: () => 0 },
  })
  return {
    state,
    isDown: (change: Partial<typeof state>, isPull = true) =>
      Object.assign(state, change) && silence.isDown(image, isPull),
    find: (change: Partial<typeof state> = {}) => Object.assign(state, change) && silence.find(image),
  }
}

it('queries no peer while the registry responds or fails quickly', async () => {
  const { state, find } = setUp()
  for (const check of [challenge, { state: 'down', problem: '' } as const])
    assert.equal(await find({ check }), undefined)
  assert.equal(state.queries, 0)
})

it('does not wait for its own check if a peer reaches the registry', async () => {
  assert.equal(await setUp().find({ check: never, peers: false }), undefined)
})

it('waits for the peers once, until they or the registry contradict them', async () => {
  const { find } = setUp()
  for (const contradiction of [{ check: challenge }, { peers: false }, { nowMs: 600_000, peers: false }]) {
    assert.equal(await find({ check: silent, peers: true }), 'silent')
    assert.equal(await find({ peers: never }), 'silent')
    await find(contradiction)
    assert.equal(await find({ check: silent, peers: false }), undefined)
  }
})

it('does not use the confirmation of an earlier outage', async () => {
  const { find } = setUp()
  assert.equal(await find(), 'silent')
  assert.equal(await find({ wasSilent: false, peers: false }), undefined)
})

it("takes containerd's failure for an outage only if its own check and the witnesses agree", async () => {
  const { isDown } = setUp()
  for (const fails of [true, false]) assert.equal(await isDown({ fails }), fails)
  assert.equal(await isDown({ fails: never, peers: false }), false)
})

it('reports a page only after containerd has received it', async () => {
  const { find } = setUp()
  assert.equal(await find({ check: { ...challenge, page: fakeDigest('page') } }), undefined)
  assert.equal(await find({ hasPage: true }), 'page')
  assert.equal(await find({ check: { ...challenge, page: fakeDigest('page'), hasLogin: true } }), undefined)
})

it('waits for a slow check to find a page, although the peers take it for a working registry', async () => {
  const check = elapse(1_100, "the registry's latency").then(() => ({
    ...challenge,
    page: fakeDigest('page'),
  }))
  assert.equal(await setUp().find({ check, wasSilent: false, peers: false, hasPage: true }), 'page')
})

it('finds an outage that begins just after a refusal', async () => {
  const { find, isDown } = setUp()
  assert.equal(await find({ hasJustRefused: true }), 'silent')
  assert.equal(await isDown({}), true)
  assert.equal(await isDown({ peers: false }), false)
})

it("delays a pod's next secret only briefly at a slow registry, and queries no peer", async () => {
  const { state, isDown } = setUp()
  assert.deepEqual([await isDown({ fails: never, hasJustRefused: true }), state.queries], [false, 0])
})

it("leaves its checks to the attempt with a pod's last secret", async () => {
  const { state, find, isDown } = setUp()
  const change = { hasJustRefused: true, hasLaterSecret: true }
  assert.deepEqual([await find(change), await isDown(change), state.queries], [undefined, false, 0])
})

it('waits for a slow failure unless the registry has just refused the same pull', async () => {
  const fails = elapse(1_100, "the registry's latency").then(() => true)
  const prediction = setUp().isDown({ fails, hasJustRefused: true, hasLaterSecret: true }, false)
  assert.deepEqual(await Promise.all([setUp().isDown({ fails }), prediction]), [true, true])
})
