import assert from 'node:assert/strict'
import { test } from 'node:test'
import { problem } from '../../../lib/base/core/problems.ts'
import { decodeLoadMessage, encodeLoadMessage } from '../../../lib/mirror/activity/load.ts'
import { summarizeProblems } from '../../../lib/mirror/activity/problem-reports.ts'
import { clusterText } from '../../../lib/tools/cli/cluster-status.ts'
import { fakeMember } from '../../support/fake-cluster.ts'
import { fakeClusterHealth, fakeLoad } from '../../support/fake-health.ts'

function verdicts(...facts: Parameters<typeof fakeClusterHealth>): string[] {
  const { health, nodes } = fakeClusterHealth(...facts)
  const peers = nodes.filter(({ self }) => !self)
  return [health, ...peers.map((node) => `${node.name} ${node.unknownReason ?? node.health}`)]
}

test('the cluster has the health of its worst node', () => {
  assert.deepEqual(verdicts({ a: [] }), ['healthy', 'a healthy'])
  assert.deepEqual(verdicts({ a: ['DISK_LOW'], b: 'alive' }), ['unknown', 'b no-response', 'a warning'])
  assert.deepEqual(verdicts({ a: 'stalled', b: ['DISK_LOW', 'CONFIG_PATH_WRONG'] }), [
    'error',
    'b error',
    'a down',
  ])
  assert.deepEqual(verdicts({}, { peers: undefined }), ['unknown'])
})

test('a failed node does not make the nodes that report it unhealthy', () => {
  const expected = ['unknown', 'b down', 'a healthy']
  assert.deepEqual(verdicts({ a: ['PEER_DOWN'], b: 'dead' }), expected)
  const report = fakeLoad(['PEER_DOWN'], '', [fakeMember('b').record])
  assert.deepEqual(
    verdicts({ a: [] }, { responses: new Map([[fakeMember('a').record.peerId, report]]) }),
    expected,
  )
})

test('nodes that left, were revoked, failed long ago or were replaced do not count', () => {
  const expected = ['healthy', 'a left']
  assert.deepEqual(verdicts({ a: 'left' }), expected)
  assert.deepEqual(verdicts({ a: 'dead' }, { revoked: new Set([fakeMember('a').record.peerId]) }), expected)
  assert.deepEqual(verdicts({ a: 'dead' }, { nowMs: Date.now() + 13 * 3_600_000 }), expected)
  assert.deepEqual(verdicts({ 'node-1': 'dead' }), ['healthy'])
})

test('a node that is not ready or shares nothing reports a problem', () => {
  const codes = (active: boolean, reasons: string[]) =>
    summarizeProblems(
      { problemDetails: [], sharing: { active, reason: '' } },
      { ready: reasons.length === 0, reasons },
    ).map(({ code }) => code)
  assert.deepEqual(codes(true, ['listing']), ['NODE_NOT_READY'])
  assert.deepEqual(codes(false, []), ['SHARING_OFF'])
})

test("each peer's own fix is shown once, and a truncated one refers to that peer's status", () => {
  const fixes = { a: 'Repair a.test', b: 'Repair b.test', c: `Repair ${'c'.repeat(2000)}` }
  const responses = Object.entries(fixes).map(([name, fix]) => {
    const problemDetails = [problem('PULL_FAILING', `cannot pull ${name}: refused`, fix.toLowerCase())]
    const problems = summarizeProblems(
      { problemDetails, sharing: { active: true, reason: '' } },
      { ready: true, reasons: [] },
    )
    const load = { ...fakeLoad(), health: { ...fakeLoad().health!, problems } }
    const received = decodeLoadMessage(encodeLoadMessage({ type: 'response', id: 1, load }))
    assert.equal(received?.type, 'response')
    return [fakeMember(name).record.peerId, received.load] as const
  })
  const cluster = fakeClusterHealth({ a: [], b: [], c: [] }, { responses: new Map(responses) })
  assert.deepEqual(
    cluster.nodes.flatMap(({ problems }) => problems.map(({ fix }) => fix)),
    [fixes.a, fixes.b, 'On c, run starling status'],
  )
  assert.deepEqual(clusterText(cluster).match(/\w\.test/g), ['a.test', 'b.test'])
})
