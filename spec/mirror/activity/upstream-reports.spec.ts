import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { UpstreamView } from '../../../lib/base/core/activity-view.ts'
import { maxDatagramBodySizeBytes } from '../../../lib/base/core/messaging.ts'
import { decodeLoadMessage, encodeLoadMessage } from '../../../lib/mirror/activity/load.ts'
import { noTraffic } from '../../../lib/mirror/activity/traffic.ts'
import { clusterUpstreams } from '../../../lib/mirror/activity/upstream-reports.ts'
import { headline } from '../../../lib/node/ops/page/summary.js'
import { clusterText } from '../../../lib/tools/cli/cluster-status.ts'
import { fakeNodeView } from '../../node/ops/fake-node-view.ts'
import { fakeClusterHealth } from '../../support/fake-health.ts'
import { fc } from '../../support/fast-check.ts'

const at = (second: number) => new Date(second * 1000).toISOString()
const up: UpstreamView = {
  registry: 'r.test',
  state: 'up',
  since: at(1),
  servedPulls: 0,
  servedPrivatePulls: 0,
  failingPulls: [],
}
const down: UpstreamView = {
  ...up,
  state: 'down',
  since: at(9),
  reason: 'responded 503',
  servedPulls: 3,
  servedPrivatePulls: 1,
  failingPulls: ['r.test/app:2'],
}

function encode(upstreams: readonly UpstreamView[]) {
  const health = { problems: [], totals: { ...noTraffic(), sinceMs: 1 }, downPeers: [], upstreams }
  return encodeLoadMessage({
    type: 'response',
    id: 1,
    load: { lastHour: noTraffic(), uploadBytesPerSecond: 0, health },
  })
}

it('carries a stall with its waiting pulls, which the headline and the status both show', () => {
  const stalled: UpstreamView = { ...up, state: 'stalled', waitingPulls: ['r.test/app:2'] }
  const waiting = [stalled, { ...down, registry: 's.test', waitingPulls: ['s.test/app:2'] }]
  for (const view of waiting)
    assert.partialDeepStrictEqual(decodeLoadMessage(encode([view])), {
      load: { health: { upstreams: [view] } },
    })
  const upstreams = clusterUpstreams([up, stalled].map((view, index) => ({ ...view, node: `n${index}` })))
  assert.partialDeepStrictEqual(upstreams, [{ ...stalled, nodes: ['n1'], upNodes: 1 }])
  const cluster = { ...fakeClusterHealth({}), upstreams }
  const { level, nodes, traffic } = headline(fakeNodeView().status(), [], cluster)
  const expected = /1\sregistry is stalled\. Pulls of 1\simage are waiting/
  assert.equal(level, 'warning')
  for (const text of [`${nodes} ${traffic}`, clusterText(cluster)]) assert.match(text, expected)
})

it('carries a rate limit, which ranks between an outage and a working registry', () => {
  const limited: UpstreamView = { ...down, state: 'rate-limited', limitStage: 'blobs' }
  assert.partialDeepStrictEqual(decodeLoadMessage(encode([limited])), {
    load: { health: { upstreams: [limited] } },
  })
  const worstOf = (...views: UpstreamView[]) =>
    clusterUpstreams(views.map((view, index) => ({ ...view, node: `n${index}` }))).map((one) => [
      one.state,
      one.limitStage,
    ])
  assert.deepEqual(
    [worstOf(up, limited), worstOf(limited, down)],
    [[['rate-limited', 'blobs']], [['down', undefined]]],
  )
})

it('fits any number of registries into a datagram, and omits working ones first', () => {
  for (const count of [1, 500]) {
    const body = encode([
      ...Array(count).fill({ ...up, registry: 'a-registry-that-works.example.test' }),
      down,
    ])
    assert.ok(body.length <= maxDatagramBodySizeBytes)
    assert.partialDeepStrictEqual(decodeLoadMessage(body), {
      load: { health: { upstreams: [down, { state: 'up' }] } },
    })
  }
})

it('reads a damaged report, or rejects it as malformed', async () => {
  const body = encode([down, up])
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: body.length - 1 }), fc.nat(255), (index, byte) => {
      try {
        decodeLoadMessage(body.with(index, byte))
      } catch (error) {
        assert.equal((error as { code?: string }).code, 'WIRE_MALFORMED')
      }
    }),
  )
})

it("shows the worst state since its first report, and the sum of all nodes' pulls", () => {
  const upstreams = clusterUpstreams([
    { ...up, node: 'a' },
    { ...down, node: 'b' },
    { ...down, since: at(5), node: 'c' },
  ])
  assert.deepEqual(upstreams, [
    { ...down, since: at(5), servedPulls: 6, servedPrivatePulls: 2, nodes: ['b', 'c'], upNodes: 1 },
  ])
  const cluster = { ...fakeClusterHealth({}), upstreams }
  const { level, nodes, traffic } = headline(fakeNodeView().status(), [], cluster)
  assert.deepEqual([level, `${nodes} ${traffic}`.match(/\d+/g)], ['bad', ['1', '1']])
  for (const value of ['b,c', 'responded 503', 'r.test/app:2'])
    assert.ok(clusterText(cluster).includes(value), value)
})

it('is not up since a time before the outage that only some nodes have seen', () => {
  const reports = [up, { ...up, since: at(20) }].map((view, index) => ({ ...view, node: `${index}` }))
  assert.equal(clusterUpstreams(reports)[0]?.since, at(20))
})

it('is the same in any order, although a local report has milliseconds', () => {
  const [a, b] = ['a', 'b'].map((node) => ({ ...down, reason: node, node })) as [
    typeof down & { node: string },
    typeof down & { node: string },
  ]
  assert.deepEqual(
    clusterUpstreams([{ ...a, since: at(9.5) }, b]),
    clusterUpstreams([{ ...b, since: at(9.7) }, a]),
  )
})
