import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ClusterHealthView, UpstreamView } from '../../../lib/base/core/activity-view.ts'
import type { Member } from '../../../lib/base/core/peer.ts'
import { problem, problemCatalog } from '../../../lib/base/core/problems.ts'
import { decodeLoadMessage, encodeLoadMessage, type NodeLoad } from '../../../lib/mirror/activity/load.ts'
import { causesOf, clusterOf, incidentWords } from '../../../lib/node/ops/page/causes.js'
import { groupProblems } from '../../../lib/node/ops/page/problem-groups.js'
import { contactLines } from '../../../lib/node/status/contact-lines.ts'
import { strandedPods } from '../../../lib/node/status/stranded-pods.ts'
import { upstreamProblems } from '../../../lib/node/status/upstream-views.ts'
import { clusterText } from '../../../lib/tools/cli/cluster-status.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { fakeClusterHealth, fakeLoad } from '../../support/fake-health.ts'
import { clusterWith, fakeOutage, loadWith, outageLoad } from '../../support/fake-outage.ts'
import { fakeNodeView } from './fake-node-view.ts'

const causes = (cluster: ClusterHealthView) => causesOf(cluster, String)

function inDatagram(load: NodeLoad): NodeLoad {
  const received = decodeLoadMessage(encodeLoadMessage({ type: 'response', id: 1, load }))
  assert.equal(received?.type, 'response')
  return received.load
}

describe('an outage', () => {
  it('has one entry for each registry, with its nodes, its served pulls and every failing image', () => {
    const cluster = fakeOutage(3, 20)
    const entries = causes(cluster)
    assert.deepEqual(
      entries.map(({ code, nodes, failures }) => [code, nodes.length, failures.length]),
      Array(3).fill(['REGISTRY_UNREACHABLE', 3, 3]),
    )
    const images = entries.flatMap(({ failures }) => failures.flatMap(({ images }) => images))
    assert.deepEqual([images.length, new Set(images).size], [20, 20])
    assert.match(entries[0]?.details.join() ?? '', /\b12\spulls.*\b3\b/)
    const text = clusterText(cluster)
    for (const image of images) assert.equal(text.split(`${image}\n`).length, 2, image)
    assert.equal(text.match(/refuses connections/g)?.length, 3)
    assert.ok(text.indexOf('REGISTRY_UNREACHABLE') < text.indexOf('saved:'))
  })

  it('has one failure for each reason', () => {
    const cause = 'no node has the image'
    const reports = ['r.test:5000/a:1', 'r.test:5000/b:1', 'r.test:5000/c:1'].map((image) => {
      const summary = `containerd cannot pull ${image}`
      const finding = { summary, cause }
      return inDatagram(loadWith([{ ...problem('PULL_FAILING', finding, 'wait'), images: [image] }]))
    })
    assert.deepEqual(
      causes(clusterWith(reports)).flatMap(({ failures }) =>
        failures.map(({ reason, nodes }) => [reason, nodes.length]),
      ),
      [[cause, 3]],
    )
  })

  it('suggests a proxy only until containerd has failed on any node', () => {
    const { health } = outageLoad([])
    const reports = [false, true].map((failsForContainerd) =>
      loadWith([], [{ ...health!.upstreams![0]!, mayNeedProxy: !failsForContainerd, failsForContainerd }]),
    )
    assert.match(clusterText(clusterWith(reports.slice(0, 1))), /HTTPS_PROXY/)
    assert.doesNotMatch(clusterText(clusterWith(reports)), /HTTPS_PROXY/)
  })

  it('is reported as harmless only if every running node would see a failing pull', () => {
    const watching = outageLoad([])
    const blind = { ...watching, health: { ...watching.health!, seesFailures: false } }
    const pulls = (...loads: NodeLoad[]) => incidentWords(clusterWith(loads.map(inDatagram))).pulls
    assert.match(pulls(watching, watching), /^No failing pull/)
    assert.match(pulls(watching, blind, blind), /cannot see failing pulls on 2\snodes/)
    assert.match(pulls(outageLoad([0]), blind), /^At least 1\simage/)
    const silent = fakeClusterHealth({ 'node-2': 'alive', 'node-3': 'dead', 'node-4': 'left' })
    assert.match(clusterText(silent), /^incident: .*cannot see failing pulls on 1 node/m)
  })

  it('keeps the fix of a declaration, and leaves other problems their own entries', () => {
    const { upstreams = [] } = outageLoad([]).health ?? {}
    const declared = { ...problem('OUTAGE_DECLARED', 'declared', 'end it'), registry: 'ghcr.io' }
    const refused = { ...problem('PULL_FAILING', 'a: refused', 'renew it'), images: ['r.test/a:1'] }
    const entries = causes(
      clusterWith([loadWith([problem('DISK_LOW', 'low'), declared, refused], upstreams)]),
    )
    assert.deepEqual(
      entries.map(({ code, fixes }) => `${code} ${fixes.length}`),
      [
        'PULL_FAILING 0',
        'REGISTRY_UNREACHABLE 1',
        'REGISTRY_UNREACHABLE 2',
        'REGISTRY_UNREACHABLE 1',
        'DISK_LOW 1',
      ],
    )
  })
})

describe('a registry whose state differs between the nodes', () => {
  function loadIn(state: UpstreamView['state'], index: number): NodeLoad {
    const counts = { servedPulls: 0, servedPrivatePulls: 0, failingPulls: [] }
    const views = [{ registry: 'r.test', state, reason: 'why', waitingPulls: [`app:${index}`], ...counts }]
    return loadWith(upstreamProblems(views), views)
  }

  for (const [states, code] of [
    [['stalled', 'stalled'], 'REGISTRY_STALLED'],
    [['stalled', 'down'], 'REGISTRY_UNREACHABLE'],
    [['stalled', 'rate-limited'], 'REGISTRY_RATE_LIMITED'],
    [['stalled', 'containerd-only'], 'REGISTRY_UNREACHABLE'],
    [['rate-limited', 'down'], 'REGISTRY_UNREACHABLE'],
    [['containerd-only', 'down'], 'REGISTRY_UNREACHABLE'],
  ] as const)
    it(`has one entry with all waiting pulls, if it is ${states.join(' and ')}`, () => {
      const [entry, ...others] = causes(clusterWith(states.map(loadIn)))
      assert.deepEqual([entry?.code, others], [code, []])
      assert.match(entry?.details.join() ?? '', /app:0.*app:1/)
      assert.notEqual(entry?.fixes.length, 0)
    })
})

describe('a report that was shortened for a datagram', () => {
  it('shows no cut text and no guessed fix, and counts what it omits', () => {
    const { upstreams } = outageLoad([0, 1]).health ?? {}
    const long = (index: number) =>
      problem('COPIES_MISSING', `${'x'.repeat(900)} ${index}`, 'fetch the layers')
    const cluster = clusterWith([fakeLoad(), inDatagram(loadWith([long(1), long(2)], upstreams))])
    assert.partialDeepStrictEqual(cluster.nodes[0]?.problems, [
      { code: 'COPIES_MISSING', count: 2, omitted: 2 },
    ])
    const shown = JSON.stringify(cluster) + clusterText(cluster)
    for (const text of ['…', 'xxx', problemCatalog.COPIES_MISSING.fix]) assert.ok(!shown.includes(text), text)
    assert.match(causes(cluster).at(-1)?.title ?? '', /\b2\sproblems/)
  })

  it("still joins its registries' outages, with its failing images", () => {
    const entries = causes(clusterWith([outageLoad([]), inDatagram(outageLoad([0, 1]))]))
    assert.deepEqual(
      entries.map(({ code, nodes, failures }) => [code, nodes.length, failures.length]),
      [
        ['REGISTRY_UNREACHABLE', 2, 1],
        ['REGISTRY_UNREACHABLE', 2, 1],
        ['REGISTRY_UNREACHABLE', 2, 0],
        ['', 1, 0],
      ],
    )
  })

  it('counts the codes that did not fit', () => {
    const codes = Object.keys(problemCatalog).slice(0, 30) as (keyof typeof problemCatalog)[]
    const [node] = clusterWith([fakeLoad(), inDatagram(fakeLoad(codes, 'x'.repeat(100)))]).nodes
    assert.deepEqual([node?.problems.length, node?.omittedCodes], [20, 10])
  })
})

describe('a node that is down', () => {
  it('is an incident with its pods, which are requested once for several viewers', async () => {
    const requested: unknown[] = []
    const pod = { namespace: 'shop', uid: '', pullSecrets: [], images: [], pullErrors: [] }
    const withPods = strandedPods(
      async (_, options) => {
        requested.push(options?.node)
        return ['web', 'job'].map((name) => ({ ...pod, name, isFinished: name === 'job' }))
      },
      { wallMs: () => 0, monotonicMs: () => 0 },
    )
    const view = fakeClusterHealth({ 'node-2': 'dead', 'node-3': [] })
    const [cluster] = await Promise.all([withPods(view), withPods(view)])
    assert.deepEqual([requested, causes(cluster)[0]?.pods], [['node-2'], ['shop/web']])
    assert.match(clusterText(cluster), /^incident: +1 node/m)
    assert.doesNotMatch(clusterText(cluster), /unknown/)
  })

  it('keeps its cause beside any number of others, and no cause is guessed', () => {
    for (const count of [1, 2, 3, 4, 7]) {
      const names = Array.from({ length: count }, (_, index) => `node-${index + 2}`)
      const diagnosed = names.slice(0, 4)
      const own = loadWith(
        diagnosed.map((name) => ({
          ...problem('PEER_DOWN', { summary: `${name} is silent`, cause: 'it is off' }, 'start it'),
          peerId: fakeMember(name).record.peerId,
        })),
      )
      const entries = causes(
        fakeClusterHealth(Object.fromEntries(names.map((name) => [name, 'dead'])), { own }),
      )
      const namedWith = (text: string) =>
        entries.flatMap(({ details }) =>
          details.flatMap((line) => (line.endsWith(text) && line.match(/node-\d/g)) || []),
        )
      assert.deepEqual([namedWith('it is off'), namedWith('its cause')], [diagnosed, names.slice(4)])
    }
  })

  it('has the time of its own failure, although an earlier machine had its name', () => {
    const [earlier, later] = ['earlier', 'later'].map((name, index) => {
      const { record, ...member } = fakeMember(name)
      const sinceMs = Date.now() - (2 - index) * 3_600_000
      return { ...member, record: { ...record, name: 'node-2' }, state: 'dead' as const, sinceMs }
    }) as [Member, Member]
    const reportOn = (...members: Member[]) =>
      contactLines({
        outdated: [],
        members,
        connectionFailures: [],
        asked: [],
        lastSeenAgoMs: () => undefined,
        isJoined: false,
        isRevoked: () => false,
        nowMs: Date.now(),
      })
    const [expected] = reportOn(later)
    assert.deepEqual(reportOn(later, earlier), [expected])
    const own = loadWith([...reportOn(earlier), ...reportOn(later)])
    assert.equal(fakeClusterHealth({}, { peers: [later, earlier], own }).nodes[0]?.symptom, expected?.message)
  })
})

it('no count of available images stands beside a failing pull', () => {
  const outage = { inUse: 12, ready: 12, unknown: 0, neededAtStartup: 0, notReady: [] }
  const shown = [0, 1].map((images) => clusterText({ ...fakeOutage(1, images), outage }).includes('12 of 12'))
  assert.deepEqual(shown, [true, false])
})

describe('other problems', () => {
  it('come after a node that is down, which has the description of its peers', () => {
    const finding = { summary: 'node-2 has not responded since noon', cause: 'it is off' }
    const down = { ...problem('PEER_DOWN', finding, 'start it'), peerId: fakeMember('node-2').record.peerId }
    const own = loadWith([problem('DISK_LOW', 'low'), down])
    assert.partialDeepStrictEqual(causes(fakeClusterHealth({ 'node-2': 'dead' }, { own })), [
      {
        code: 'PEER_DOWN',
        severity: 'error',
        details: ['node-2 has not responded since noon: it is off'],
        fixes: ['Start it'],
      },
      { code: 'DISK_LOW' },
    ])
  })

  it('have errors first, with their codes and fixes, also without a view of the cluster', () => {
    const problemDetails = [problem('DISK_LOW', 'low'), problem('LAYERS_DISCARDED', 'gone')]
    for (const cluster of [
      clusterOf({ ...fakeNodeView().status(), problemDetails }),
      clusterWith([loadWith(problemDetails)]),
    ])
      assert.deepEqual(
        causes(cluster).map(({ severity, code, fixes }) => [severity, code, fixes]),
        [
          ['error', 'LAYERS_DISCARDED', [problemCatalog.LAYERS_DISCARDED.fix]],
          ['warning', 'DISK_LOW', [problemCatalog.DISK_LOW.fix]],
        ],
      )
  })

  it('appear once if several nodes have them', () => {
    const loads = [fakeLoad(['DISK_LOW']), fakeLoad(['DISK_LOW']), fakeLoad(['DISK_LOW', 'CLOCK_SKEWED'])]
    assert.deepEqual(
      causes(clusterWith(loads)).map(({ code, nodes }) => [code, nodes.join()]),
      [
        ['DISK_LOW', 'node-1,node-2,node-3'],
        ['CLOCK_SKEWED', 'node-3'],
      ],
    )
  })

  it('of a full disk are an incident with its pods, which do not count as failing pulls', () => {
    const full = { ...problem('DISK_FULL', 'full'), pods: [{ namespace: 'shop', name: 'waiting' }] }
    const text = clusterText(clusterWith([loadWith([full])]))
    assert.match(
      text,
      /^incident: .*1 node with a full disk.*DISK_FULL.*Nodes: node-1.*Pods: shop\/waiting/ms,
    )
    const failing = { ...problem('PULL_FAILING', 'typo'), images: ['app'] }
    const both = clusterWith([loadWith([full, failing])])
    assert.doesNotMatch(incidentWords(both).pulls, /pod/)
    assert.deepEqual(
      causes(both).map(({ code }) => code),
      ['DISK_FULL', 'PULL_FAILING'],
    )
  })

  it('state each explanation once, and each summary with its own nodes', () => {
    const findings = [
      { summary: 'one', cause: 'outage (dns: no name)' },
      { summary: 'two', cause: 'outage (dns: no name)' },
      { summary: 'two', cause: 'outage (dns: no name)' },
      { summary: 'three', cause: 'denied' },
    ]
    const cluster = clusterWith(findings.map((finding) => loadWith([problem('IMPORT_FAILED', finding)])))
    const words = (text: string) =>
      text
        .match(/node-\d|\b(?:one|two|three|outage|denied)/gi)
        ?.join(' ')
        .toLowerCase()
    assert.deepEqual(
      causes(cluster).map(({ nodes, title, details }) => [nodes.join(' '), words(`${title} ${details}`)]),
      [
        ['node-1 node-2 node-3', 'one node-1 two node-2 node-3 outage'],
        ['node-4', 'three denied'],
      ],
    )
  })

  it('have a limited number of explanations', () => {
    const { groups, others } = groupProblems(
      [0, 0, 1, 2, 3, 4, 5].map((index) => ({ summary: `${index}`, cause: `${index}` })),
    )
    assert.deepEqual([groups.map(({ length }) => length), others.length], [[2, 1, 1, 1, 1], 1])
  })

  it('keep their summary, cause, fix and pods between nodes, whatever punctuation they contain', () => {
    const pods = [{ namespace: 'shop', name: 'web-0' }]
    const sent = [
      { ...problem('PULL_FAILING', { summary: 'a: b; (c', cause: 'd; e: f' }, 'g: h; i'), pods },
      problem('DISK_LOW', 'j: k; l', 'm'),
    ]
    const [node] = clusterWith([fakeLoad(), inDatagram(loadWith(sent))]).nodes
    assert.partialDeepStrictEqual(node?.problems, sent)
  })

  it('appear with their text and fix if they have no summary of their own, or the code of a newer version', () => {
    const { health, ...load } = fakeLoad()
    const common = { severity: 'warning', count: 1, message: 'a: b; do c', fixIndex: 6 } as const
    const problems = ['DISK_LOW', 'FUTURE'].map((code) => ({ code, ...common }))
    assert.deepEqual(
      causes(clusterWith([inDatagram({ ...load, health: { ...health!, problems } })])).map(
        ({ code, details, fixes }) => [code, details, fixes],
      ),
      problems.map(({ code }) => [code, ['a: b'], ['Do c']]),
    )
  })
})
