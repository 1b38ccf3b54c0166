import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerView, StatusView } from '../../../lib/base/core/ops-view.ts'
import { causesOf } from '../../../lib/node/ops/page/causes.js'
import { headline, lostWords } from '../../../lib/node/ops/page/summary.js'
import { commonDomain, someOf, withLocalTimes, withoutDomain } from '../../../lib/node/ops/page/words.js'
import { fakeMember } from '../../support/fake-cluster.ts'
import { fakeClusterHealth } from '../../support/fake-health.ts'
import { fakeOutage } from '../../support/fake-outage.ts'
import { fakeNodeView } from './fake-node-view.ts'

const view = fakeNodeView()
const [peer] = view.peers() as [PeerView]
const dayMs = 86_400_000
const ago = (ms: number) => new Date(Date.now() - ms).toISOString()

function say(changes: Partial<StatusView>, peers: readonly PeerView[], traffic: object = {}): string {
  const cluster = fakeClusterHealth({ 'node-2': [], 'node-3': [] })
  const totals = { ...cluster.traffic, savedBytes: 0, registryBytes: 0, uploadedBytes: 2 ** 32, ...traffic }
  const { nodes, traffic: sentence } = headline({ ...view.status(), ...changes }, peers, {
    ...cluster,
    traffic: totals,
  })
  return `${nodes} ${sentence}`.replaceAll('\u00a0', ' ')
}

describe('the dashboard headline', () => {
  const members = { alive: 3, suspect: 0, stalled: 0, dead: 0, left: 0 }
  const calm = { members, problems: [] }

  it('shows the node count and the saved registry traffic', () => {
    assert.equal(
      say(calm, [], { savedBytes: 3 * 2 ** 30, registryBytes: 2 ** 30 }),
      "3 nodes, no problems. Peers sent 75 % of these nodes' image data, saving 3 GiB of registry traffic.",
    )
    assert.match(say(calm, []), /^3 nodes, no problems\. These nodes have pulled no images/)
  })

  it('reflects the worst node, and is never good if one does not report', () => {
    for (const [report, level, count] of [
      [[], 'good', 0],
      [['DISK_LOW'], 'warning', 1],
      [['DISK_LOW', 'CONFIG_PATH_WRONG'], 'bad', 2],
      ['alive', 'warning', 1],
    ] as const) {
      const status = { ...view.status(), ...calm }
      const cluster = fakeClusterHealth({ 'node-2': report, 'node-3': report })
      assert.equal(headline(status, [], cluster).level, level)
      assert.deepEqual(
        causesOf(cluster, String).map(({ nodes }) => nodes),
        Array(count).fill(['node-2', 'node-3']),
      )
    }
  })

  it('counts only recently failed nodes as down', () => {
    const dead = { ...peer, name: 'node-4', state: 'dead' } as const
    assert.match(say(calm, [{ ...dead, since: ago(1000) }]), /^3 of 4 nodes are up\./)
    assert.match(say(calm, [{ ...dead, since: ago(dayMs) }]), /^3 nodes, no problems\./)
  })

  it('counts each node once, whichever of its lists is older', () => {
    const named = (
      name: string,
      state: PeerView['state'],
      peerId: string = fakeMember(name).record.peerId,
    ) => ({
      ...peer,
      name,
      state,
      peerId,
      since: ago(0),
    })
    const nodesOf = (peers: PeerView[], second: [] | 'dead') =>
      headline({ ...view.status(), ...calm }, peers, fakeClusterHealth({ 'node-2': second, 'node-3': [] }))
        .nodes
    assert.match(nodesOf([named('node-2', 'dead')], 'dead'), /^2 of 3\s/)
    assert.match(nodesOf([named('node-2', 'dead')], []), /^2 of 3\s/)
    assert.match(nodesOf([named('node-2', 'alive')], 'dead'), /^3\snodes, 1\snot reporting/)
    assert.match(nodesOf([named('node-2', 'dead'), named('node-2', 'alive', 'new')], []), /^3\snodes, no/)
  })

  it('counts no nodes while its own node may still be joining', () => {
    assert.match(say({ ...calm, uptimeMs: 2000 }, []), /^node-1 has just started\. \D+$/)
  })

  it('shows no share of the traffic while the totals lack a node', () => {
    for (const state of ['left', 'alive'] as const) {
      const { traffic } = headline(view.status(), [], fakeClusterHealth({ 'node-2': state }))
      assert.match(traffic, /^[^%]*at least 3\sGiB[^%]*exclude 1\snode/)
    }
  })

  it('counts the images that have no live holder, also after a planned stop', () => {
    for (const [state, expected] of [
      ['left', 'warning'],
      ['dead', 'bad'],
    ] as const) {
      const cluster = { ...fakeClusterHealth({ 'node-2': state }), lostImages: 2 }
      const { level, nodes, traffic } = headline(view.status(), [], cluster)
      assert.doesNotMatch(nodes, /no problems/)
      assert.match(causesOf(cluster, String).at(-1)?.title ?? '', /^2\simages have no live holder$/)
      assert.deepEqual([level, /^2\simages have no live holder/.test(traffic)], [expected, true])
    }
  })

  it('shows no share if the nodes that have sent the data are gone', () => {
    const text = say(calm, [], { savedBytes: 2 ** 30, uploadedBytes: 2 ** 29 })
    assert.match(text, /^[^%]* at least 1 GiB[^%]* exclude removed nodes\.$/)
  })

  it('never rounds up to 100%', () => {
    assert.match(say(calm, [], { savedBytes: 99_999, registryBytes: 1 }), /99 % of these/)
  })

  it('counts the registries that are down, and the failing images or else the served pulls, and names none', () => {
    const { level, nodes, traffic } = headline({ ...view.status(), ...calm }, [], fakeOutage(3, 20))
    assert.deepEqual([level, `${nodes} ${traffic}`.match(/\d+/g)], ['bad', ['3', '20', '3']])
    const covered = headline({ ...view.status(), ...calm }, [], fakeOutage(3, 0))
    assert.deepEqual([covered.level, covered.traffic.match(/\d+/g)], ['warning', ['36']])
  })

  it('names a rate limit as such, with the pulls that the cluster has served', () => {
    const cluster = fakeOutage(3, 0)
    const upstreams = cluster.upstreams.slice(0, 1).map((one) => ({ ...one, state: 'rate-limited' as const }))
    const { level, nodes, traffic } = headline(view.status(), [], { ...cluster, upstreams })
    assert.deepEqual(
      [level, nodes, traffic.match(/\d+/g)],
      ['warning', '1\u00a0registry has a rate limit.', ['12']],
    )
  })

  it('explains why sharing is inactive', () => {
    const sharing = { active: false, reason: 'no registry is mirrored' }
    assert.match(say({ sharing }, []), /^node-1 is not sharing images: no registry is mirrored\.$/)
  })
})

it('a page without data blames its node only if the command reports that', () => {
  const timeout = new DOMException('', 'TimeoutError')
  const failures = [
    [502, new Error()],
    [undefined, new TypeError()],
    [undefined, timeout],
    [403, new Error('new link')],
  ] as const
  assert.deepEqual(
    failures.map(([status, error]) =>
      lostWords('node-1', 'noon', status, error).match(/node-1|new link|hang/g),
    ),
    [['node-1'], ['new link'], ['hang'], ['new link']],
  )
})

describe('a message', () => {
  it('shows times in the local time zone', (t) => {
    const { TZ } = process.env
    t.after(() => {
      if (TZ === undefined) delete process.env.TZ
      else process.env.TZ = TZ
    })
    process.env.TZ = 'Asia/Tokyo'
    const today = new Date().toISOString().slice(0, 10)
    assert.match(withLocalTimes(`away since ${today} 01:04:10 UTC`), / since (?:\d+ \w+, )?10:04:10$/)
  })
})

describe('names of nodes', () => {
  it('are shown without their common domain', () => {
    const names = ['ip-10-0-0-7.eu-1.internal', 'ip-10-0-0-8.eu-1.internal']
    assert.deepEqual(
      names.map((name) => withoutDomain(name, commonDomain(names))),
      ['ip-10-0-0-7', 'ip-10-0-0-8'],
    )
    assert.equal(commonDomain([...names, 'node-1']), '')
    assert.equal(commonDomain(['node-1', 'node-2']), '')
  })

  it('are counted in full when the list is truncated', () => {
    assert.equal(someOf(['a', 'b']), 'a and b')
    assert.equal(someOf(['a', 'b', 'c', 'd', 'e']), 'a, b and 3 more')
    assert.equal(someOf(['a', 'b', 'c', 'd'], 4, 5000), 'a, b, c and 4,997 more')
  })
})
