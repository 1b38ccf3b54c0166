import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { sourcePolicy } from '../../../../lib/mirror/routing/ranking/policy.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { idOf, megabyte, type NodeOptions, pullingNode, unlimited } from './pulling-node.ts'

function setUp(options: NodeOptions = {}) {
  const node = pullingNode({ holders: ['a', 'b', 'c', 'd'], ...options })
  return {
    ...node,
    timeOut: (name: string) => node.report(name, 'unreachable', 2000, { reason: 'no connection' }),
    respond: (name: string) => node.report(name, 'complete', 10, { bytes: megabyte }),
    view: () => node.selector.sources.peers.silence(node.state.nowMs),
  }
}

describe('a peer with an unreachable registry port', () => {
  it('is skipped after the second timeout, until its penalty ends', async () => {
    const { timeOut, sourceOf, wait } = setUp({ holders: ['a'] })
    timeOut('a')
    assert.equal(await sourceOf('first'), 'a')
    timeOut('a')
    assert.equal(await sourceOf('second'), 'registry')
    await wait(sourcePolicy.maxPenaltyMs)
    assert.equal(await sourceOf('third'), 'a')
  })

  it('is retried immediately after a refused connection', async () => {
    const { report, sourceOf, state } = setUp()
    for (let time = 0; time < 9; time++) for (const name of state.holders) report(name, 'unreachable', 1)
    assert.notEqual(await sourceOf('layer'), 'registry')
  })

  it('suspends all peers once three are unreachable, until one responds', async () => {
    const { timeOut, respond, sourceOf } = setUp()
    for (const name of ['a', 'b', 'c']) timeOut(name)
    assert.equal(await sourceOf('first'), 'registry')
    respond('d')
    assert.match(await sourceOf('second'), /^d /)
  })

  it('does not suspend a peer that has recently delivered data', async () => {
    const { timeOut, pull, sourceOf } = setUp()
    await pull('d', { rate: 100 * megabyte })
    for (const name of ['a', 'b', 'c']) timeOut(name)
    assert.match(await sourceOf('next'), /^d /)
  })

  it('leaves a fourth holder as the first choice in an air gap', async () => {
    const { timeOut, sourceOf } = setUp({ isReachable: false, access: 'absent' })
    for (const name of ['a', 'b', 'c']) timeOut(name)
    assert.match(await sourceOf('layer'), /^d /)
  })

  it('remains the last source in an air gap until its timeouts have wasted ten seconds', async () => {
    const { timeOut, selector, state } = setUp({ isReachable: false, access: 'absent', holders: ['a', 'b'] })
    const isLast = () =>
      selector.isLastSource({
        registry: 'registry.test',
        repository: 'team/app',
        digest: fakeDigest('layer'),
        peerId: idOf('a'),
        unavailability: 'stalled',
      })
    assert.deepEqual([await isLast(), state.reachChecks], [false, 0], 'another holder is healthy')
    const decisions = []
    for (let time = 0; time < 6; time++) {
      timeOut('b')
      decisions.push(await isLast())
      timeOut('a')
    }
    assert.deepEqual([decisions, state.reachChecks], [[true, true, true, true, true, false], 1])
  })

  it('is reported with its error, and the view shows when no peer responds', async () => {
    const { timeOut, respond, view, wait } = setUp()
    timeOut('a')
    assert.deepEqual(view(), { peers: [], hasNoResponse: false }, 'one failure can be a restart')
    timeOut('a')
    const peers = [{ peerId: idOf('a'), reason: 'no connection', isReached: false }]
    assert.deepEqual(view(), { peers, hasNoResponse: true })
    respond('b')
    assert.deepEqual(view(), { peers, hasNoResponse: false })
    await wait(sourcePolicy.forgetMs)
    assert.deepEqual(view().peers, [])
  })
})

describe('a holder whose connection stalls', () => {
  /** Whether the holder is requested again after its first and its second timeout. */
  async function retries(name: string, peers: number, roundTripMs = 300): Promise<boolean[]> {
    const { selector, pull, report } = pullingNode({ holders: [name], roundTripsMs: { [name]: roundTripMs } })
    await pull(name, { rate: megabyte, sizeBytes: megabyte, load: { peers, limitBytesPerSecond: unlimited } })
    const blob = { registry: 'registry.test', repository: 'team/app', digest: fakeDigest('next') }
    const decisions = []
    for (let time = 0; time < 2; time++) {
      report(name, 'stalled', 2000 + 4 * roundTripMs)
      decisions.push(await selector.isLastSource({ ...blob, peerId: idOf(name), unavailability: 'stalled' }))
    }
    return decisions
  }

  it('gets one more if other nodes share the link to its zone', async () => {
    assert.deepEqual(await retries('far', 2), [true, false])
  })

  it('is left if no other reader explains the stall, or a second timeout would make the pull late', async () => {
    assert.deepEqual(await retries('far', 1), [false, false])
    assert.deepEqual(await retries('near', 2), [false, false])
    assert.deepEqual(await retries('far', 2, 1000), [false, false])
  })
})
