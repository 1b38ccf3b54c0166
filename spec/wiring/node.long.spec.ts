// One node: its files, its listeners and its store.

import assert from 'node:assert/strict'
import { createSocket } from 'node:dgram'
import { once } from 'node:events'
import { existsSync, renameSync } from 'node:fs'
import { cp, readFile, rm, writeFile } from 'node:fs/promises'
import { connect } from 'node:net'
import { join } from 'node:path'
import { finished } from 'node:stream/promises'
import { after, it, mock } from 'node:test'
import type { TLSSocket } from 'node:tls'
import type { Worker } from 'node:worker_threads'
import { parse } from 'smol-toml'
import { renewTrust } from '../../lib/cluster/trust/renew.ts'
import { elapse } from '../support/elapse.ts'
import { writeOciLayout } from '../support/oci-files.ts'
import { startSmallContainerd } from '../support/small-containerd.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, changes, reloadsOn, startsWith } from './harness/features.ts'
import { ports, starling } from './harness/node.ts'
import type { PushedImage } from './harness/registry.ts'

const workers = new Set<Worker>()
process.on('worker', (worker) => workers.add(worker.once('exit', () => workers.delete(worker))))
const { readConfig, startNode } = await import('../../lib/index.ts')
const cluster = await createCluster()
const { registry } = cluster
const a = await cluster.start('a')
const reloads = reloadsOn(cluster)
const other = `${a.address}:${ports.other}`
const status = () => a.view.status()
const image = await cluster.seed(a)
const inLayout = await registry.push()

await writeFile(a.at('unused.yaml'), 'mirrors: {unused.test: {}}')
await writeOciLayout(a.at('layout'), [{ name: inLayout.name, image: inLayout }])
await writeOciLayout(a.at('empty-layout'), [])
const second = await startSmallContainerd(a.at('second'))
after(second.stop)
const renewed = join(cluster.dir, 'renewed')
await cp(join(cluster.dir, 'trust'), renewed, { recursive: true })
await renewTrust({ dir: renewed, nodes: [{ name: 'a', addresses: [] }], days: 100 })

reloads('registries', 'selects the mirrored registries, and without any closes the ports', {
  cases: [
    ['none.yaml', [false, 'ECONNREFUSED']],
    ['registries.yaml', [true, 200]],
  ],
  observe: async () => [await a.usesMirror(), await a.statusOf(`https://${a.address}:${ports.registry}/v2/`)],
  waits: true,
})

it('a changed registries.yaml applies without a signal, and an invalid one is only reported', async (t) => {
  const original = await readFile(a.at('registries.yaml'), 'utf8')
  t.after(() => writeFile(a.at('registries.yaml'), original).then(() => cluster.reload({})))
  const state = () => [
    a.view.registries().length,
    existsSync(a.at('certs.d/second.test/hosts.toml')),
    a.problems().includes('CONFIG_REJECTED'),
  ]
  await writeFile(a.at('registries.yaml'), `mirrors: {${registry.host}: {}, second.test: {}}`)
  await becomes(state, [2, true, false])
  await writeFile(a.at('registries.yaml'), 'mirrors: [\n')
  await a.running.reload()
  assert.deepEqual([state(), await a.metric('starling_reload_failures_total')], [[2, true, true], 1])
})

reloads('manageHosts', 'makes the node write hosts.toml', {
  with: { certsDir: 'other.d' },
  cases: [
    [false, false],
    [true, true],
  ],
  async observe() {
    // A shutdown waits for the pending changes.
    await a.restart({})
    const usesMirror = await a.usesMirror('other.d')
    await a.writeOperatorFile('other.d')
    return usesMirror
  },
})

it('the node writes hosts.toml again after K3s has replaced the directory', async () => {
  await a.writeOperatorFile('new.d')
  renameSync(a.at('certs.d'), a.at('old.d'))
  renameSync(a.at('new.d'), a.at('certs.d'))
  await becomes(() => a.usesMirror(), true)
})

it("the status reports a discarded edit of hosts.toml until the operator's file changes", async () => {
  const file = a.at('certs.d', registry.host, 'hosts.toml')
  const isReported = () => a.problems().includes('HOSTS_EDIT_DISCARDED')
  await writeFile(`${file}.new`, (await readFile(file, 'utf8')).replace('"1s"', '"9s"'))
  renameSync(`${file}.new`, file)
  await becomes(async () => [isReported(), (await a.hostsToml()).includes('"9s"')], [true, false])
  await a.writeOperatorFile('certs.d')
  await becomes(async () => [isReported(), await a.usesMirror()], [false, true])
})

reloads('certsDir', 'selects the directory of those files', {
  cases: [
    ['certs.d', false],
    ['other.d', true],
  ],
  observe: () => a.usesMirror('other.d'),
  waits: true,
})

/** Nothing pulls from that registry, which has no file of the operator. */
const blocksRegistry = (value: unknown) => ({
  with: { registries: 'unused.yaml' },
  cases: [
    [value, 'blocked'],
    [undefined, 'falls back'],
  ] as const,
  async observe() {
    const { server = '' } = parse(await readFile(a.at('certs.d/unused.test/hosts.toml'), 'utf8'))
    return server === '' || server === 'https://unused.test' ? 'falls back' : 'blocked'
  },
  waits: true as const,
})

reloads('disable-default-registry-endpoint', 'ends the fallback to the registry', blocksRegistry(true))
reloads('disable-default-endpoint', 'does the same', blocksRegistry(true))
reloads('blockedRegistries', 'does so for one registry', blocksRegistry(['unused.test']))

reloads('removeHostsAtStop', "removes the mirror's entry at a shutdown", {
  cases: [
    [true, false],
    [false, true],
  ],
  async observe() {
    await a.stop()
    const usesMirror = await a.usesMirror()
    await a.start()
    return usesMirror
  },
})

reloads('registry.listen', 'moves the mirror, in hosts.toml and for the peers too', {
  cases: [
    [other, [200, true, ports.other]],
    [`${a.address}:${ports.registry}`, ['ECONNREFUSED', false, ports.registry]],
  ],
  observe: async () => [
    await a.statusOf(`https://${other}/v2/`),
    (await a.hostsToml()).includes(other),
    a.view.peers()[0]?.registryPort,
  ],
  waits: true,
})

reloads('registry.workers', 'sets the number of threads', {
  cases: [
    [2, 2],
    [1, 1],
  ],
  observe: () => workers.size,
  waits: true,
})

reloads('registry.plainListen', 'opens a listener without TLS', {
  cases: [
    [other, 200],
    [undefined, 'ECONNREFUSED'],
  ],
  observe: () => a.statusOf(`http://${other}/v2/`),
  waits: true,
})

reloads('p2p.listen', 'moves the port of the peer network', {
  cases: [
    [other, true],
    [`${a.address}:${ports.p2p}`, false],
  ],
  async observe() {
    const socket = connect(ports.other, a.address)
    return once(socket, 'connect')
      .then(
        () => true,
        () => false,
      )
      .finally(() => socket.destroy())
  },
})

reloads('p2p.advertise', 'sets the address in the member list', {
  cases: [
    [other, [other]],
    [undefined, [`${a.address}:${ports.p2p}`]],
  ],
  observe: () => a.view.peers()[0]?.addresses,
})

reloads('p2p.udp', 'opens the UDP port', {
  cases: [
    [false, false],
    [true, true],
  ],
  async observe() {
    await using socket = createSocket('udp4')
    return await once(socket.bind(ports.p2p, a.address), 'listening').then(
      () => false,
      () => true,
    )
  },
})

reloads('registry.maxConnections', 'drops a further connection', {
  with: { 'registry.plainListen': other },
  cases: [
    [1, false],
    [undefined, true],
  ],
  async observe() {
    const first = connect(ports.other, a.address)
    await once(first, 'connect')
    return (await a.statusOf(`http://${other}/v2/`).finally(() => first.destroy())) === 200
  },
})

const offers = async (wanted: PushedImage) => a.view.ready().ready && a.statusOf(a.layerUrl(wanted))

reloads('store.type', 'shares an image layout instead of containerd', {
  cases: [
    ['oci-layout', 200],
    ['containerd', 404],
  ],
  with: (type) => (type === 'containerd' ? {} : { 'store.socket': undefined, 'store.path': 'layout' }),
  observe: () => offers(inLayout),
  waits: true,
})

reloads('store.path', 'selects that layout', {
  with: { 'store.type': 'oci-layout', 'store.socket': undefined },
  cases: [
    ['layout', 200],
    ['empty-layout', 404],
  ],
  observe: () => offers(inLayout),
  waits: true,
})

reloads('store.namespaces', 'selects the shared images', {
  cases: [
    [['other'], 404],
    [['k8s.io'], 200],
  ],
  observe: () => offers(image),
  waits: true,
})

reloads('store.socket', 'selects the containerd', {
  cases: [
    [second.socket, 404],
    [a.containerd.socket, 200],
  ],
  observe: () => offers(image),
  waits: true,
})

reloads('store.contentPath', 'selects the directory of its blobs', {
  cases: [
    ['missing', true],
    [undefined, false],
  ],
  observe: () => status().store.state === 'connected' && status().store.contentProblem !== undefined,
  waits: true,
})

reloads('auditInterval', 'repeats the scan of the store', {
  cases: [
    ['24h', false],
    ['1s', true],
  ],
  async observe() {
    // The new peer network begins with a listing, and other services may send a single one.
    await elapse(1200, 'more than the short interval')
    const listings = mock.method(a.containerd.store.in('k8s.io').contents, 'values').mock
    // Scans are at least 2 s apart, so only every third tick is certain to start one.
    return elapse(9200, 'three such scans')
      .then(() => listings.callCount() >= 3)
      .finally(() => listings.restore())
  },
  waits: true,
})

/** The remaining days of the certificate that the mirror presents. */
async function servedDays(): Promise<number> {
  const response = await a.request(`https://${a.address}:${ports.registry}/v2/`)
  const { valid_to } = (response.socket as TLSSocket).getPeerCertificate()
  response.destroy()
  return Math.round((Date.parse(valid_to) - Date.now()) / 86_400_000)
}

reloads('trust.dir', "selects the node's certificates", {
  cases: [
    [join(renewed, 'a'), 100],
    [join(cluster.dir, 'trust/a'), 365],
  ],
  observe: servedDays,
  waits: true,
})

changes('starling trust renew', 'replaces the certificates of a running node', async () => {
  assert.equal(await servedDays(), 365)
  await starling('trust', 'renew', 'a', `--dir=${join(cluster.dir, 'trust')}`, '--days=200')
  await becomes(servedDays, 200)
})

it("the first line of the chart's config.yaml reaches the status", async (t) => {
  t.after(() => cluster.reload({}))
  const revisionOf = async () => (await a.view.cluster?.())?.nodes[0]?.configRevision
  assert.equal(await revisionOf(), undefined)
  await a.reload({}, '# revision: 0123abcd\n')
  await becomes(revisionOf, '0123abcd')
})

it("the node watches its disks and containerd's settings", async (t) => {
  t.after(() => rm(a.at('config.toml')))
  assert.ok((await a.metric('starling_disk_free_bytes')) > 0)
  await writeFile(a.at('config.toml'), '{{ no TOML }}')
  await becomes(() => a.problems().includes('CONTAINERD_CONFIG_INVALID'), true)
})

startsWith('shutdownGrace', 'lets a running transfer finish', async () => {
  // It is larger than the buffers of a socket.
  const large = await cluster.seed(a, undefined, { layers: [{ sizeBytes: 24 * 2 ** 20, content: 'zeros' }] })
  for (const shutdownGrace of ['1m', '0s']) {
    await a.restart({ shutdownGrace })
    const response = await a.request(a.layerUrl(large))
    const stopped = a.stop()
    await (shutdownGrace === '0s' ? stopped : elapse(300, 'a slow client'))
    await finished(response.resume()).catch(() => {})
    await stopped
    assert.equal(response.complete, shutdownGrace === '1m')
  }
  await a.start()
})

it('a failed start removes the mirror from hosts.toml, unless another node has the data directory', async () => {
  await a.restart({ removeHostsAtStop: true })
  await assert.rejects(startNode(await readConfig(a.configFile), a.log), { code: 'DATA_DIR_LOCKED' })
  assert.ok(await a.usesMirror())
  await a.reload({})
  await assert.rejects(a.restart({ removeHostsAtStop: true, 'trust.psk': 'missing' }), {
    code: 'TRUST_FILE_INVALID',
  })
  assert.equal(await a.usesMirror(), false)
  await a.restart({})
})
