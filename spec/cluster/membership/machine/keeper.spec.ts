import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { PeerConnector } from '../../../../lib/base/core/cluster.ts'
import type { Member } from '../../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { Connections } from '../../../../lib/cluster/membership/connections.ts'
import { seededRng } from '../../../sim/random.ts'
import { Recorder } from '../../network/test-host.ts'
import { makeSigned } from './fixtures.ts'

/** Twenty live members, with dials that the test completes. */
function play() {
  const world = { nowMs: 0, dials: [] as { succeed: () => void; fail: () => void }[] }
  const open: { peerId: PeerId; direction: 'outbound'; remote: undefined }[] = []
  const connector = {
    connections: () => open,
    connectPeer: (peerId: PeerId) => {
      const { promise, resolve, reject } = Promise.withResolvers<void>()
      const succeed = () => {
        open.push({ peerId, direction: 'outbound', remote: undefined })
        resolve()
      }
      world.dials.push({ succeed, fail: () => reject(new Error('not done in time')) })
      return promise
    },
  } as unknown as PeerConnector
  const live = Array.from({ length: 20 }, () => ({ record: makeSigned().record }) as Member)
  const keeper = new Connections({
    connector,
    clock: { monotonicMs: () => world.nowMs, wallMs: () => 0 },
    rng: seededRng(1),
    logger: new Recorder(),
    registriesOf: () => [],
  })
  const round = async (afterMs: number) => {
    world.nowMs += afterMs
    await new Promise(setImmediate)
    keeper.maintain(live, [])
  }
  return { world, round }
}

test('dials two peers concurrently, and more once they connect', async () => {
  const { world, round } = play()
  await round(0)
  await round(1_000)
  assert.equal(world.dials.length, 2)
  for (const { succeed } of world.dials) succeed()
  await round(1_000)
  assert.equal(world.dials.length, 4)
})

test('backs off and dials serially after timeouts until a dial succeeds', async () => {
  const { world, round } = play()
  await round(0)
  world.nowMs += 5_000
  for (const { fail } of world.dials) fail()
  await round(100)
  assert.equal(world.dials.length, 2, 'not at once')
  await round(3_000)
  assert.equal(world.dials.length, 3, 'alone')
  world.nowMs += 5_000
  world.dials[2]!.fail()
  await round(1_500)
  assert.equal(world.dials.length, 3, 'later than the last time')
  await round(7_000)
  assert.equal(world.dials.length, 4)
  world.dials[3]!.succeed()
  await round(1_000)
  assert.equal(world.dials.length, 6)
})

test('an immediate refusal does not delay other dials', async () => {
  const { world, round } = play()
  await round(0)
  for (const { fail } of world.dials) fail()
  await round(1_000)
  assert.equal(world.dials.length, 4)
})

test('dials six peers immediately and the rest in pairs with pauses', async () => {
  const { world, round } = play()
  const dialsWithin = async (seconds: number) => {
    const before = world.dials.length
    for (let second = 0; second < seconds; second++) {
      await round(1_000)
      for (const { succeed } of world.dials.slice(before)) succeed()
    }
    return world.dials.length - before
  }
  assert.equal(await dialsWithin(5), 6)
  const soon = await dialsWithin(45)
  assert.ok(soon >= 2 && soon <= 4, `${soon} more`)
  assert.equal(world.dials.length + (await dialsWithin(180)), 12)
})
