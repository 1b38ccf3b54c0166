import assert from 'node:assert/strict'
import { test } from 'node:test'
import { RequestState } from '../../../../lib/mirror/registry/transfer/plan/request-state.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, pullingNode } from './pulling-node.ts'

const digest = fakeDigest('layer')
const pieceBytes = 4 * 2 ** 20
const times = { activeMs: 0, cpuWaitMs: 0 }

/** A node that copies a layer in pieces, and has read one from `wan` at 40 Mbit/s. Both holders are in its zone. */
function copyingNode() {
  const { selector, state } = pullingNode({ holders: ['lan', 'wan'] })
  function read(name: string, latencyMs: number, bodyMs: number, bytes = pieceBytes): void {
    const durationMs = latencyMs + bodyMs
    const request = new RequestState(
      { stallTimeoutMs: 2000, roundTripMs: 0, parentTimeoutMs: undefined },
      0,
      times,
    )
    request.waitFor('headers', 0)
    request.endWait(latencyMs)
    if (bytes > 0) {
      request.received(1, latencyMs)
      request.waitFor('data', latencyMs)
      request.endWait(durationMs)
      request.received(bytes - 1, durationMs)
    }
    state.nowMs += durationMs
    const rest = { digest, ...request.measure(durationMs, times) }
    const outcome = bytes > 0 ? 'complete' : 'busy'
    selector.finished({ peerId: idOf(name), outcome, bytes, durationMs, rest })
  }
  read('wan', 10, 840)
  const first = () =>
    selector.fastestFirst(selector.candidatesFor('registry.test', digest).candidates)[0]?.peer.name
  return { read, first }
}

for (const [response, bodyMs, bytes] of [
  ['request to retry', 0, 0],
  ['configuration blob', 0, 200],
  ['piece', 100, pieceBytes],
] as const) {
  test(`a late ${response} does not rank a holder behind a slow link`, () => {
    const { read, first } = copyingNode()
    read('lan', 1100, bodyMs, bytes)
    assert.equal(first(), 'lan')
  })
}

test('a fast holder stays first after one slow piece, but not if it remains slow', () => {
  const { read, first } = copyingNode()
  const firsts = [150, 3000, 3000, 3000].map((bodyMs) => {
    read('lan', 10, bodyMs)
    return first()
  })
  assert.deepEqual(firsts, ['lan', 'lan', 'lan', 'wan'])
})

test('a holder that is slower from the start gets one piece', () => {
  const { read, first } = copyingNode()
  read('lan', 10, 3000)
  assert.equal(first(), 'wan')
})
