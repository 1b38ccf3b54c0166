// What the ops API, the metrics and the commands report after one pull between two nodes.

import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import type { HistoryView } from '../../lib/base/core/activity-view.ts'
import { OwnRecord } from '../../lib/cluster/membership/own-record.ts'
import { clusterText } from '../../lib/tools/cli/cluster-status.ts'
import { opsJson } from '../support/cluster/ops-client.ts'
import { eventually } from '../support/eventually.ts'
import { unpackBundle } from '../tools/cli/unpack-bundle.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes } from './harness/features.ts'
import { starling, type TestNode, waits } from './harness/node.ts'

const cluster = await createCluster()
// Only then does a tag's lookup read a manifest, so that the pull has local bytes too.
const peersResolve = { private: [], resolveTags: true }
const a = await cluster.start('a', peersResolve)
const layers = [{ sizeBytes: 5000 }, { sizeBytes: 300_000 }]
const image = await cluster.seed(a, undefined, { layers })
const imageBytes = image.blobs.values().reduce((sum, { descriptor }) => sum + descriptor.size, 0)
// A query by name would make this node read the manifest before the pull.
const b = await cluster.start('b', peersResolve)
await eventually(() => b.view.where(image.layer).holders.length > 0, waits)
await b.pull(image)

async function totalOf(node: TestNode, what: 'here' | 'neighbours' | 'given' | 'requests' | 'misses') {
  const { slots } = await opsJson<HistoryView>(node.at('ops.sock'), 'history')
  return slots.reduce((total, slot) => total + slot[what], 0)
}

/** The output of a command on node b, once it matches. */
const shows = (pattern: RegExp, ...args: string[]) =>
  eventually(async () => assert.match(await b.run(...args), pattern) ?? true, waits)

it('both nodes list the transfer, with its source and its client', async () => {
  const transferOf = ({ view }: TestNode) =>
    eventually(
      () => view.transfers().recent.find(({ target, source }) => target === image.layer && source !== 'none'),
      waits,
    )
  const bytes = image.layers.at(-1)?.size
  assert.partialDeepStrictEqual(await transferOf(b), {
    state: 'done',
    source: 'peer',
    from: ['a'],
    client: null,
    bytes,
    sizeBytes: bytes,
  })
  assert.partialDeepStrictEqual(await transferOf(a), { state: 'done', client: 'b' })
})

it('each node counts the bytes once, and any node sums them up', async () => {
  await becomes(async () => (await totalOf(b, 'neighbours')) + (await totalOf(b, 'here')), imageBytes)
  // The tag's lookup has left the manifest in memory.
  assert.equal(await totalOf(b, 'here'), image.root.size)
  const given = imageBytes
  await becomes(() => totalOf(a, 'given'), given)
  const { nodes, ...sums } = await a.view.activity()
  assert.partialDeepStrictEqual(sums, { asked: 2, answered: 2, given })
  assert.deepEqual(
    nodes.map(({ name }) => name),
    ['a', 'b'],
  )
})

it('only the first pull has missed the cluster, and the metrics have both', async () => {
  await becomes(
    () => Promise.all([totalOf(a, 'misses'), totalOf(b, 'misses'), totalOf(b, 'requests')]),
    [5, 0, 5],
  )
  const series = [
    [b, 'starling_pulled_bytes_total'],
    [b, 'spegel_mirror_requests_total'],
    [a, 'spegel_advertised_images'],
  ] as const
  for (const [node, name] of series) assert.ok((await node.metric(name)) > 0, name)
})

it('top, events and the completion show the nodes and the pull', async () => {
  await shows(/^2 of 2 nodes up, as seen by b; .*^b\* +alive /ms, 'top')
  await shows(/member +a\b/, 'events')
  await shows(/pull +registry\.test\/app-1:1: .* from a/, 'events')
  assert.equal(await starling('complete', `starling drain-check --socket ${b.at('ops.sock')} `), 'a\nb\n')
})

it('explain describes the recent pulls, and the next one although only a peer has its manifest', async () => {
  const [next, unknown] = [await cluster.seed(a, undefined, { layers }), await cluster.registry.push()]
  const { content } = await b.view.explain(next.name)
  assert.deepEqual(
    content.map(({ kind, here, holders }) => [kind, here, ...holders]),
    ['manifest', 'config', 'layer', 'layer'].map((kind) => [kind, false, 'a']),
  )
  await shows(/^peer order +ok +a is tried first/m, 'explain', next.name)
  await shows(/^layer +sha256:\w+ +295 KiB +no +1 +a$/m, 'explain', next.name)
  await b.pull(unknown)
  await shows(/app-1:1 +\w+ +\d+ KiB +a /, 'explain', '--last')
  await shows(new RegExp(`${unknown.repository}:1 .* the registry `), 'explain', '--last')
})

it('pull names the source of each layer, and stores nothing', async () => {
  const other = await cluster.seed(a)
  const { pieces } = JSON.parse(await b.run('pull', other.name, '--output=json'))
  assert.deepEqual([pieces.at(-1).source, b.holds(other)], ['peer', false])
})

it('support-bundle writes the status, the configuration and the log into one archive', async () => {
  const [file, log] = [join(cluster.dir, 'bundle.tar.gz'), b.at('log')]
  await writeFile(
    log,
    b.log.lines.map((line) => `${JSON.stringify(line)}\n`),
  )
  await b.run('support-bundle', `--log=${log}`, `--output=${file}`)
  const files = await unpackBundle(file)
  for (const part of ['status.json', 'peers.json', 'transfers.json', 'check.txt', 'config.yaml', 'log.txt'])
    assert.ok((files.get(part)?.length ?? 0) > 50, part)
})

it('the first status after the node has written hosts.toml does not miss that file', async () => {
  const isReported = () => a.problems().includes('REGISTRY_HOSTS_UNKNOWN')
  await a.stop()
  await rm(a.at('certs.d'), { recursive: true })
  await a.restart({ private: 'credentials', manageHosts: false })
  await a.cli('explain', image.name)
  await eventually(isReported, waits)
  await a.reload({ private: 'credentials' })
  assert.ok(!isReported())
})

it("another node's status names the pod of a failing pull, and no metric does", async () => {
  await a.writeOperatorFile()
  await a.restart({ resolveTags: 'current' })
  await cluster.settle()
  const mistyped = { ...image, name: `${image.name}-typo` }
  using pod = a.schedule(mistyped, 'shop')
  assert.equal(await a.pull(mistyped), 'failed')
  await shows(new RegExp(`shop/${pod.name}$`, 'm'), 'status', '--cluster')
  assert.ok(!(await a.view.metrics()).includes(pod.name))
})

it('a node sees failing pulls only with the second entry, and its peers know that', async () => {
  const seeing = async () =>
    (await b.view.cluster()).nodes.flatMap(({ name, seesFailures }) => (seesFailures ? name : []))
  await becomes(seeing, ['a'])
})

it('a node whose containerd ignores its hosts.toml files promises nothing until they are used', async () => {
  const outlook = async () => (await b.view.listImages({ search: image.name })).items[0]?.withoutRegistry
  await b.restart({ ...peersResolve, certsDir: '$DIR/other.d' })
  await eventually(() => b.view.ready().passedBy, waits)
  await becomes(async () => (await outlook())?.reason, 'bypassed')
  assert.equal((await b.view.explain(image.name)).outcome, 'bypassed')
  assert.match((await b.cli('check')).output, /^test pull +wrong /m)
  for (const { view } of [a, b]) await becomes(async () => (await view.outage?.())?.bypassedNodes, ['b'])
  const seenByPeer = clusterText({
    ...(await a.view.cluster()),
    outage: (await a.view.outage?.()) ?? assert.fail(),
  })
  assert.match(seenByPeer, /no image can be pulled on b,/)
  await b.reload(peersResolve)
  await eventually(() => b.view.status().containerd?.some(({ detail }) => /reaches/.test(detail)), waits)
  await becomes(async () => (await outlook())?.pullable, true)
})

it('an image stays listed while its only holder is absent', async () => {
  const witness = await cluster.start('witness')
  const only = await cluster.seed(a)
  const listed = async (...args: string[]) =>
    (await b.run('images', '--output=json', ...args)).includes(only.name)
  await a.stop()
  await shows(new RegExp(`^${only.name} .* a \\(down\\) +no: no-holder$`, 'm'), 'images')
  assert.deepEqual([await listed(), await listed('--replicas-below=2')], [false, true])
  assert.match(
    (await b.cli('status', '--cluster')).output,
    /^cluster: +warning$.*^problems: +\d+ images have no live holder/ms,
  )
  await b.restart({})
  await shows(new RegExp(`^${only.name} .* a \\(down\\) +no: no-holder$`, 'm'), 'images')
  await a.start()
  await becomes(async () => (await b.view.cluster()).lostImages, undefined)
  await witness.stop()
  await cluster.settle()
})

it('a node of an outdated version is reported and ignored until its upgrade', async (t) => {
  const old = await cluster.start('old')
  const { sign } = OwnRecord.prototype
  const downgrade = t.mock.method(OwnRecord.prototype, 'sign', function (this: OwnRecord) {
    if (sign.call(this).record.name === old.name) this.setFacts({ version: '0.13.0' } as object)
    return sign.call(this)
  })
  // The node announces a new record but keeps its members, like one that learns of them through older peers.
  await old.reload({ private: ['other.test'] })
  await eventually(async () => (await b.cli('status')).output.includes('old (0.13.0)'), waits)
  await eventually(() => a.problems().includes('PEER_OUTDATED'), waits)
  assert.equal(a.view.peers().find(({ name }) => name === old.name)?.state, 'left')
  assert.equal((await old.view.activity()).answered, 1)
  downgrade.mock.restore()
  await old.restart({})
  await cluster.settle()
  assert.ok(!a.problems().includes('PEER_OUTDATED'))
})
