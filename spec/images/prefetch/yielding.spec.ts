import assert from 'node:assert/strict'
import { once } from 'node:events'
import { syncBuiltinESMExports } from 'node:module'
import { it } from 'node:test'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { runBetweenPulls } from '../../../lib/images/copies/pull-priority.ts'
import { downloadingRegistries, OwnPulls, PeerPulls } from '../../../lib/images/prefetch/plan/peer-pulls.ts'
import { DownloadTurn, soleDownloader } from '../../../lib/images/prefetch/plan/turns.ts'
import { hopHeader, parseRequest } from '../../../lib/mirror/registry/http/request.ts'
import { fc } from '../../support/fast-check.ts'
import { MarkGossip } from './gossip.ts'

const registry = 'registry.test'
const digest = `sha256:${'a'.repeat(64)}` as Digest
const tickMs = 100

it('a download overlaps each pull for at most 2 s, and continues although some node is always pulling', async () => {
  const lengths = fc.array(fc.integer({ min: 30, max: 300 }), { minLength: 1, maxLength: 6 })
  await fc.assert(
    fc.property(lengths, (pullTicks) => {
      const gossip = new MarkGossip([0, ...pullTicks.map(() => 0)])
      const [pace, view] = [new PeerPulls(), gossip.view(0)]
      const nodes = pullTicks.map((ticks) => ({ ticks, own: new OwnPulls(), sharedMs: 0 }))
      for (let tick = 0, pausedTicks = 0; tick < 1000; tick++) {
        for (const [index, { ticks, own }] of nodes.entries())
          gossip.announce(index + 1, 'pulls', own.marks([registry], [], tick % ticks > 0, gossip.nowMs))
        gossip.advance(tickMs)
        pausedTicks = pace.mustPause(view, registry, false, gossip.nowMs) ? pausedTicks + 1 : 0
        assert.ok(pausedTicks <= Math.max(...pullTicks))
        for (const node of nodes) {
          node.sharedMs = tick % node.ticks === 0 ? 0 : node.sharedMs + (pausedTicks === 0 ? tickMs : 0)
          assert.ok(node.sharedMs <= 2000)
        }
      }
    }),
    { numRuns: 20 },
  )
})

it('a download waits for the pulls of other zones only if it crosses zones', () => {
  const gossip = new MarkGossip([0, 1])
  gossip.announce(1, 'pulls', new OwnPulls().marks([registry], [], true, 0))
  gossip.advance()
  for (const crosses of [false, true])
    assert.equal(new PeerPulls().mustPause(gossip.view(0), registry, crosses, 0), crosses)
})

it('a download that a crash has left counts as a pull again only once it grows', () => {
  const own = new OwnPulls()
  const at = (nowMs: number, reachedBytes: number) =>
    own.marks([registry], [{ digest, sizeBytes: 9, reachedBytes }], false, nowMs)[0]?.value
  assert.deepEqual([at(0, 1), at(10_000, 1), at(60_000, 1), at(61_000, 2)], [1, 1, undefined, 2])
})

it('one node at a time reads from the first holder, and its peers can find it', () => {
  for (let count = 3; count < 30; count++) {
    const gossip = new MarkGossip(Array(count).fill(0), 200)
    gossip.hold(0, digest)
    gossip.advance(200)
    assert.deepEqual(downloadingRegistries(gossip.view(0)), [])
    const turns = Array.from({ length: count }, () => new DownloadTurn(registry, [digest]))
    const started = new Set<string>()
    for (let tick = 0; tick < 60; tick++, gossip.advance(tickMs))
      for (const [node, turn] of turns.entries()) {
        if (node === 0 || started.has(String(node))) continue
        if (turn.step(gossip.view(node), gossip.nowMs)) started.add(String(node))
        gossip.announce(node, 'claims', turn.claims())
      }
    assert.deepEqual([...started], [soleDownloader(gossip.view(0), registry, digest)])
    assert.deepEqual(downloadingRegistries(gossip.view(0)), [registry])
  }
})

for (const zones of [
  [0, 0, 0],
  [1, 0, 0],
])
  it(`a node follows another one's download layer by layer, in the zones ${zones}`, () => {
    const digests = [...'abc'].map((digit) => `sha256:${digit.repeat(64)}` as Digest)
    const gossip = new MarkGossip(zones, 200)
    for (const one of digests) gossip.hold(0, one)
    gossip.advance(200)
    function awaitTurn(node: number, wanted: readonly Digest[]): DownloadTurn | undefined {
      const turn = new DownloadTurn(registry, wanted)
      for (let tick = 0; tick < 60; tick++, gossip.advance(tickMs)) {
        if (turn.step(gossip.view(node), gossip.nowMs)) return turn
        gossip.announce(node, 'claims', turn.claims())
      }
      return undefined
    }
    const first = awaitTurn(1, digests) ?? assert.fail()
    for (const [index, layer] of digests.entries()) {
      assert.equal(awaitTurn(2, digests.slice(index)), undefined)
      gossip.hold(1, layer)
      gossip.announce(
        1,
        'claims',
        first.claims((one) => digests.indexOf(one) <= index),
      )
      const turn = awaitTurn(2, digests.slice(index))
      assert.deepEqual(
        digests.filter((one) => turn?.covers(one)),
        [layer],
      )
    }
  })

it('unpacking that pulls keep aborting is repeated at growing intervals', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval', 'Date'] })
  syncBuiltinESMExports()
  let isPulling = false
  const startsMs: number[] = []
  const done = runBetweenPulls(
    async (signal) => {
      if (startsMs.push(Date.now()) === 4) return
      isPulling = true
      await once(signal, 'abort')
      isPulling = false
      signal.throwIfAborted()
    },
    () => isPulling,
    t.signal,
  )
  for (let tick = 0; tick < 50; tick++, t.mock.timers.tick(tickMs)) await new Promise(setImmediate)
  await done
  assert.deepEqual(
    startsMs,
    [0, 500, 1500, 3500].map((ms, aborts) => ms + aborts * tickMs),
  )
})

it('only an authenticated peer can request unfinished data', () => {
  const isUnfinished = (headers: Record<string, string>, isAnonymous: boolean) => {
    const parsed = parseRequest('GET', `/v2/app/blobs/${digest}?unfinished=1`, headers, isAnonymous)
    return 'value' in parsed && parsed.value.isUnfinished === true
  }
  const fromPeer = { [hopHeader]: '1' }
  assert.deepEqual(
    [isUnfinished(fromPeer, false), isUnfinished(fromPeer, true), isUnfinished({}, false)],
    [true, false, false],
  )
})
