import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { PeerView, StatusView } from '../../../lib/base/core/ops-view.ts'
import { problem, problemCatalog } from '../../../lib/base/core/problems.ts'
import { groupProblems } from '../../../lib/node/ops/page/problem-groups.js'
import { attention, headline } from '../../../lib/node/ops/page/summary.js'
import { commonDomain, someOf, withoutDomain } from '../../../lib/node/ops/page/words.js'
import { clusterText } from '../../../lib/tools/cli/cluster-status.ts'
import { fakeClusterHealth, fakeLoad } from '../../support/fake-health.ts'
import { fakeNodeView } from './fake-node-view.ts'

const view = fakeNodeView()
const [peer] = view.peers() as [PeerView]
const dayMs = 86_400_000
const ago = (ms: number) => new Date(Date.now() - ms).toISOString()

function say(changes: Partial<StatusView>, peers: readonly PeerView[], traffic: object = {}): string {
  const cluster = fakeClusterHealth({ 'node-2': [], 'node-3': [] })
  const totals = { ...cluster.traffic, savedBytes: 0, registryBytes: 0, ...traffic }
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
      '3 nodes, no problems. 75 % of image data came from peers, saving 3 GiB of registry traffic.',
    )
    assert.match(say(calm, []), /^3 nodes, no problems\. No images were pulled/)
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
        attention(status, cluster).map(({ nodes }) => nodes),
        Array(count).fill('node-2 and node-3'),
      )
    }
  })

  it('counts only recently failed nodes as down', () => {
    const dead = { ...peer, name: 'node-4', state: 'dead' } as const
    assert.match(say(calm, [{ ...dead, since: ago(1000) }]), /^3 of 4 nodes are up\./)
    assert.match(say(calm, [{ ...dead, since: ago(dayMs) }]), /^3 nodes, no problems\./)
  })

  it('never rounds up to 100%', () => {
    assert.match(say(calm, [], { savedBytes: 99_999, registryBytes: 1 }), /99 % of image data/)
  })

  it('explains why sharing is inactive', () => {
    const sharing = { active: false, reason: 'no registry is mirrored' }
    assert.match(say({ sharing }, []), /^node-1 is not sharing images: no registry is mirrored\.$/)
  })
})

describe('the problem list', () => {
  it('lists unreachable nodes first and splits each problem into summary and detail', () => {
    const away = 'node-2 does not answer: start it'
    const problems = [
      'r.test cannot be reached (dns: no name): tags come from the cluster',
      'all of it',
      away,
    ]
    assert.deepEqual(attention({ ...view.status(), problems, contacts: [away] }), [
      { level: 'bad', what: 'node-2 does not answer:', rest: ' start it' },
      {
        level: 'warning',
        what: 'r.test cannot be reached (dns: no name):',
        rest: ' tags come from the cluster',
      },
      { level: 'warning', what: 'all of it', rest: '' },
    ])
  })

  it('lists errors first, with their codes and fixes', () => {
    const problemDetails = [problem('DISK_LOW', 'low'), problem('LAYERS_DISCARDED', 'gone')]
    const status = { ...view.status(), problems: ['low', 'gone'], problemDetails }
    assert.deepEqual(
      attention(status).map(({ level, code, fix }) => [level, code, fix]),
      [
        ['bad', 'LAYERS_DISCARDED', problemCatalog.LAYERS_DISCARDED.fix],
        ['warning', 'DISK_LOW', problemCatalog.DISK_LOW.fix],
      ],
    )
    const cluster = fakeClusterHealth({}, { own: fakeLoad(['DISK_LOW', 'LAYERS_DISCARDED']) })
    assert.equal(headline(status, [], cluster).level, 'bad')
  })

  it('lists a problem that this node shares with its peers once', () => {
    const own = problem('DISK_LOW', 'low')
    const status = { ...view.status(), problems: [own.message], problemDetails: [own] }
    const cluster = fakeClusterHealth(
      { 'node-2': ['DISK_LOW'], 'node-3': ['DISK_LOW', 'CLOCK_SKEWED'] },
      { own: fakeLoad(['DISK_LOW']) },
    )
    assert.deepEqual(
      attention(status, cluster).map(({ code, nodes }) => [code, nodes]),
      [
        ['DISK_LOW', 'node-1, node-2 and node-3'],
        ['CLOCK_SKEWED', 'node-3'],
      ],
    )
  })

  it('states each cause once and each image with its own nodes, as starling status does', () => {
    const failing = (image: string, cause = 'outage: refused') =>
      problem('PULL_FAILING', `cannot pull ${image}: ${cause}`)
    const own = failing('r.test/one:1')
    const reports = [
      own,
      failing('r.test/two:1'),
      failing('r.test/two:1'),
      failing('r.test/three:1', 'denied'),
    ]
    const healthy = fakeClusterHealth({ 'node-2': [], 'node-3': [], 'node-4': [] })
    const nodes = healthy.nodes.map((node, index) => ({
      ...node,
      problems: [{ ...reports[index]!, count: 1 }],
    }))
    const cluster = { ...healthy, nodes }
    const words = (text: string) => text.match(/node-\d|one|two|three|outage|denied/g)?.join(' ')
    for (const problemDetails of [[own], []]) {
      const status = {
        ...view.status(),
        problems: problemDetails.map(({ message }) => message),
        problemDetails,
      }
      const seen =
        problemDetails.length > 0
          ? cluster
          : { ...cluster, nodes: nodes.map((node) => ({ ...node, self: false })) }
      assert.deepEqual(
        attention(status, seen).map(({ nodes, what, rest }) => [words(nodes ?? ''), words(what + rest)]),
        [
          ['node-1 node-2 node-3', 'one node-1 two node-2 node-3 outage'],
          ['node-4', 'three denied'],
        ],
      )
    }
    const [, problems = ''] = /PULL_FAILING(.*?)Fix/s.exec(clusterText(cluster)) ?? []
    assert.equal(words(problems), 'node-1 one node-2 node-3 two outage node-4 three denied')
  })

  it('joins a truncated message with the complete one, and limits the explanations', () => {
    const messages = ['a: it is do…', 'b: it is down', 'c: 1', 'c: 2', 'c: 3']
    const { groups, others } = groupProblems(messages.map((message) => ({ message })))
    assert.deepEqual(
      [groups.map(({ all }) => all.length), groups[0]?.rest, others.length],
      [[2, 1, 1], ' it is down', 1],
    )
  })

  it('includes the reason for inactive sharing', () => {
    const sharing = { active: false, reason: 'no registry is mirrored' }
    assert.deepEqual(
      attention({ ...view.status(), sharing, problems: [] }).map(({ what, rest }) => what + rest),
      ['node-1 is not sharing images: no registry is mirrored'],
    )
  })

  it('shows times in the local time zone', (t) => {
    const { TZ } = process.env
    t.after(() => {
      if (TZ === undefined) delete process.env.TZ
      else process.env.TZ = TZ
    })
    process.env.TZ = 'Asia/Tokyo'
    const today = new Date().toISOString().slice(0, 10)
    const problems = [`node-2 is away since ${today} 01:04:10 UTC: start it`]
    const [first] = attention({ ...view.status(), problems })
    assert.match(first?.what ?? '', / since (?:\d+ \w+, )?10:04:10:$/)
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
