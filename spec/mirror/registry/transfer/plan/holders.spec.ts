import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Candidate } from '../../../../../lib/base/core/lookup.ts'
import type { PeerId } from '../../../../../lib/base/core/peer-id.ts'
import { defaultRegistryLimits as limits } from '../../../../../lib/mirror/registry/limits.ts'
import { Deadline } from '../../../../../lib/mirror/registry/transfer/plan/deadline.ts'
import { HolderFailure } from '../../../../../lib/mirror/registry/transfer/plan/holder-failure.ts'
import { Holders } from '../../../../../lib/mirror/registry/transfer/plan/holders.ts'

const mib = 2 ** 20

const { signal } = new AbortController()
const candidate = (name: string) => ({ peer: { name, peerId: name } }) as Candidate
const newDeadline = () => new Deadline({ limits, roundTripMs: 0, parentTimeoutMs: undefined }, 0)
const holdersOf = (...names: string[]) =>
  new Holders({
    candidates: names.map(candidate),
    deadline: newDeadline(),
    sleep: async () => {},
    ceilingMs: 1000,
    now: () => 0,
  })

test('retries a stalled holder only after enough progress, and when the control plane allows it', async () => {
  const holders = holdersOf('stalled', 'quick')
  const stalled = await holders.next(true, signal)
  holders.failed(stalled, new HolderFailure('slow', 'stalled', 'no byte for 1000 ms'), mib)
  assert.deepEqual(holders.retryable(2 * mib), [])
  const recovered = holders.retryable(500 * mib)
  const quick = await holders.next(true, signal)
  assert.equal(quick.peer.name, 'quick')
  holders.carryOut({ action: 'stay', isFlowing: true, recovered }, quick)
  assert.equal(await holders.next(true, signal), stalled)
})

for (const kind of ['failed', 'broke-off', 'busy', 'slow', 'disagrees'] as const)
  test(`carries out a switch to a holder whose last request ended as ${kind}`, async () => {
    const holders = holdersOf('first', 'second', 'third', 'fourth')
    const first = await holders.next(true, signal)
    holders.failed(first, new HolderFailure(kind, 'refused', '', { retryAfterMs: 1000 }), 0)
    let current = await holders.next(true, signal)
    for (const name of ['first', 'fourth', 'new']) {
      assert.ok(
        holders.carryOut({ action: 'switch', reason: 'slower-than-peer', to: candidate(name) }, current),
      )
      current = await holders.next(true, signal)
      assert.equal(current.peer.name, name)
    }
  })

const withUnfinished = () =>
  new Holders({
    candidates: [candidate('holder')],
    unfinished: { ...candidate('child'), unfinishedOn: 'peer' },
    deadline: newDeadline(),
    sleep: async () => {},
    ceilingMs: 1000,
    now: () => 0,
  })

test("a peer with unfinished data does not become the transfer's place in a flight", async () => {
  const holders = withUnfinished()
  const first = await holders.next(false, signal)
  assert.deepEqual([first.peer.name, holders.isStripe(first)], ['child', true])
})

test('an idle holder does not shorten the timeout for unfinished data', async () => {
  const holders = withUnfinished()
  const unfinished = await holders.next(false, signal)
  assert.equal(holders.hasFree(), false)
  holders.failed(unfinished, new HolderFailure('broke-off', 'broken', ''), 100)
  assert.equal(holders.hasFree(), true)
})

test('starts over a limited number of times for a holder that keeps changing its size', async () => {
  const holders = holdersOf('changing')
  const holder = await holders.next(false, signal)
  const startsOver = () => {
    holders.failed(holder, new HolderFailure('disagrees', 'refused', ''), 0)
    return holders.startOver()
  }
  assert.deepEqual([startsOver(), startsOver()], [true, false])
})

test('a transfer that this node has ended does not ask for a replacement of its parent', async () => {
  const lost: PeerId[] = []
  const holders = new Holders({
    candidates: [{ peer: { name: 'parent', peerId: 'parent' } }] as never,
    deadline: newDeadline(),
    sleep: async () => {},
    ceilingMs: 1000,
    now: () => 0,
    async replace(peerIds) {
      lost.push(...peerIds)
      return []
    },
  })
  const stop = new AbortController()
  const parent = await holders.next(true, stop.signal)
  stop.abort()
  holders.failed(parent, new HolderFailure('failed', 'slow', 'released'), mib)
  await assert.rejects(holders.next(true, stop.signal), { name: 'AbortError' })
  assert.deepEqual(lost, [])
})
