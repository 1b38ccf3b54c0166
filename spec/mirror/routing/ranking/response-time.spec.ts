import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCandidates } from '../../../../lib/base/core/lookup.ts'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { idOf, pullingNode } from './pulling-node.ts'

function setUp() {
  const { selector, lookup, wait } = pullingNode()
  return {
    wait,
    respond: (name: string, tookMs: number) => selector.responded(idOf(name), tookMs),
    /** The timeout for a parent, and the round trip from which a worker derives the one for a holder. */
    async timeouts() {
      const answer = await lookup('layer')
      return [
        selector.patienceMs(2000),
        hasCandidates(answer) ? (answer.candidates[0]?.roundTripMs ?? 0) : undefined,
      ]
    },
  }
}

test('timeouts grow when several peers respond slowly, and shrink when they recover', async () => {
  const { respond, timeouts } = setUp()
  respond('a', 1500)
  respond('b', 1500)
  assert.deepEqual(await timeouts(), [8000, 1500])
  for (let index = 0; index < 20; index++) respond(index % 2 === 0 ? 'a' : 'b', 5)
  assert.ok(((await timeouts())[0] ?? 0) < 4000)
  for (let index = 0; index < 100; index++) respond(index % 2 === 0 ? 'a' : 'b', 5)
  assert.deepEqual(
    (await timeouts()).map((ms = 0) => Math.floor(ms / 10)),
    [202, 0],
  )
})

test('timeouts are limited, and an earlier overload does not extend those of a later pull', async () => {
  const { respond, timeouts, wait } = setUp()
  respond('a', 60_000)
  respond('b', 60_000)
  assert.deepEqual(await timeouts(), [10_000, 2000])
  await wait(sourcePolicy.overloadMs)
  assert.deepEqual(await timeouts(), [2000, 0])
  respond('c', 1500)
  assert.deepEqual(await timeouts(), [2000, 0])
})

test('one slow peer does not extend a timeout', async () => {
  const { respond, timeouts } = setUp()
  for (let index = 0; index < 20; index++) {
    respond(index % 2 === 0 ? 'b' : 'c', 5)
    respond('a', 2500)
    assert.deepEqual(await timeouts(), [2020, 5])
  }
})
