// A machine without Starling pulls through another node's boot entry.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import type { RequestOptions } from 'node:https'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { readConfig } from '../../lib/base/config/config-files.ts'
import { bootPath } from '../../lib/base/core/boot-entry.ts'
import { type BootKey, withoutBootKeys } from '../../lib/cluster/trust/boot-keys.ts'
import { probeBootAddress } from '../../lib/tools/cluster-installer/pod/probe-boot.ts'
import { createBootKeys, writeBootFiles, writeBootHosts } from '../support/boot-entry.ts'
import { eventually } from '../support/eventually.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, restartsOn } from './harness/features.ts'
import { ports, waits } from './harness/node.ts'
import { credentials, type PushedImage } from './harness/registry.ts'

const cluster = await createCluster()
const { registry } = cluster
const bootDir = join(cluster.dir, 'boot')
const common = { private: 'credentials', resolveTags: 'current' }
const holder = await cluster.start('holder', { ...common, 'boot.port': ports.other, 'boot.dir': '$DIR/boot' })
const serving = await cluster.add('serving', { ...common, 'boot.port': ports.other, 'boot.dir': bootDir })
const keys = await createBootKeys([serving.address])
await writeBootFiles(bootDir, keys.data)
const address = `${serving.address}:${ports.other}`
const newNode = await cluster.addMachine('new', {})
const restarts = restartsOn(serving)

async function pull(image: PushedImage, key = keys.full, secret?: string) {
  await writeBootHosts(newNode.at('certs.d', registry.host), `server = "${registry.url}"`, address, key)
  return newNode.pull(image, secret)
}

const tlsOf = ({ caPem, certPem, keyPem }: BootKey) => ({ ca: caPem, cert: certPem, key: keyPem })
const statusOf = (path: string, options?: RequestOptions) =>
  holder.statusOf(`https://${address}${path}`, { ...tlsOf(keys.full), ...options })
const layerPath = ({ repository, layer }: PushedImage) =>
  `${bootPath}/${repository}/blobs/${layer}?ns=${registry.host}`
const bootProblems = () => serving.problems().filter((code) => code.startsWith('BOOT_'))
const untilOpen = () => becomes(() => statusOf('/'), 404)

async function seedPublic(): Promise<PushedImage> {
  const image = await cluster.seed(holder)
  await eventually(async () => (await statusOf(layerPath(image), tlsOf(keys.public))) === 200, waits)
  return image
}

describe('a serving node', () => {
  it('reports a port in use and keeps mirroring, until the port is free', async (t) => {
    const other = createServer().listen(ports.other, serving.address)
    t.after(() => void other.close())
    await once(other, 'listening')
    await serving.start()
    await cluster.settle()
    assert.deepEqual(bootProblems(), ['BOOT_ENTRY_UNAVAILABLE'])
    assert.equal(await serving.pull(await cluster.seed(holder)), 'peers')
    await once(other.close(), 'close')
    await untilOpen()
    assert.deepEqual(bootProblems(), [])
  })

  it("passes on a peer's image, and counts it as saved but not as a pull of its own", async () => {
    const image = await seedPublic()
    const saved = () => serving.metric('starling_pulled_bytes_total{from="neighbours"')
    const own = () =>
      Promise.all(
        ['starling_pulled_total', 'starling_tag_decisions_total'].map((name) => serving.metric(name)),
      )
    const [savedBefore, ownBefore] = [await saved(), await own()]
    assert.equal(await pull(image, keys.public), 'peers')
    await eventually(async () => (await saved()) >= savedBefore + 1000, waits)
    assert.equal(serving.holds(image), false)
    assert.deepEqual(await own(), ownBefore)
  })

  it('leads no download of an image that the cluster lacks', async () => {
    const flights = () => serving.metric('starling_flight_claims_total')
    const before = await flights()
    assert.equal(await pull(await registry.push()), 'registry')
    assert.equal(await flights(), before)
    assert.equal(await serving.pull(await registry.push()), 'registry')
    assert.ok((await flights()) > before)
  })

  it('serves a private image only with a full key, and after the registry has authorized the pull', async () => {
    const [first, second] = [
      await cluster.seed(holder, 'private/*:1'),
      await cluster.seed(holder, 'private/*:1'),
    ]
    assert.equal(await pull(first), 'failed')
    assert.equal(await pull(first, keys.full, credentials), 'peers')
    assert.equal(await pull(second, keys.public, credentials), 'registry')
  })

  it("leaves a moved tag to the registry, and serves the cluster's build in an outage", async () => {
    const [moved, held] = [await seedPublic(), await seedPublic()]
    const next = await registry.push(`${moved.repository}:1`)
    assert.equal(await pull(next), 'registry')
    using _ = cluster.outage()
    assert.equal(await pull(held), 'peers')
  })

  it('sends a client that resumes to the registry, unless that is down', async () => {
    const [first, second] = [await seedPublic(), await seedPublic()]
    const headers = { range: 'bytes=100-' }
    assert.equal(await statusOf(layerPath(first), { headers }), 503)
    using _ = cluster.outage()
    assert.equal(await statusOf(layerPath(second), { headers }), 206)
  })

  it('serves no list, chunk map or other path, and ignores the marks of a peer', async () => {
    const image = await seedPublic()
    const [root, ns] = [bootPath, `ns=${registry.host}`]
    const paths = [
      `${root}/`,
      `${root}/_catalog?${ns}`,
      `${root}/${image.repository}/tags/list?${ns}`,
      `${root}/${image.repository}/blobs/${image.layer}`,
      `${root}/UPPER/blobs/x?${ns}`,
      layerPath(image).replace(root, '/v2'),
      '/v1/status',
    ]
    for (const path of paths) assert.equal(await statusOf(path), 404, path)
    assert.equal(await statusOf(layerPath(image), { method: 'DELETE' }), 404)
    const map = await holder.request(`https://${address}${layerPath(image)}&chunk-map=1`, tlsOf(keys.full))
    assert.equal(`sha256:${hash('sha256', Buffer.concat(await map.toArray()))}`, image.layer)
    const secret = await cluster.seed(holder, 'private/*:1')
    const tag = `${root}/${secret.repository}/manifests/1?${ns}`
    for (const name of ['starling-hop', 'starling-exact'])
      assert.equal(await statusOf(tag, { headers: { [name]: '1' } }), 404, name)
  })

  it("refuses a member's certificate, and its other port refuses a boot key", async () => {
    const image = await seedPublic()
    const { ca, ...client } = tlsOf(keys.full)
    assert.equal(typeof (await holder.statusOf(`https://${address}${layerPath(image)}`, { ca })), 'string')
    assert.equal(typeof (await holder.statusOf(serving.layerUrl(image), client)), 'string')
  })

  it("passes the address test of boot-config, unlike a closed port or the members' port", async () => {
    const config = await readConfig(serving.configFile)
    const outcomeOf = async (port: number, key = keys.full) =>
      (await probeBootAddress(config, { address: { host: serving.address, port }, key })).outcome
    assert.equal(await outcomeOf(ports.other), 'reached')
    assert.equal(await outcomeOf(ports.other, (await createBootKeys()).full), 'no-key')
    for (const port of [1, ports.registry]) assert.equal(await outcomeOf(port), 'failed')
  })

  it("tests its peers' boot ports and the entry's address, in boot-config, check and status", async (t) => {
    t.after(() => writeBootFiles(bootDir, keys.data))
    const peers = [holder, serving].map(({ address: host }) => ({ node: host, host }))
    const probe = { address: { host: serving.address, port: ports.other }, key: keys.full, peers }
    const result = await probeBootAddress(await readConfig(serving.configFile), probe)
    assert.deepEqual(
      result.peers?.map(({ reason }) => reason === undefined),
      [false, true],
    )
    const checked = async () => /^boot entry +(.*)/m.exec((await serving.cli('check')).output)?.[1] ?? ''
    const reported = async () => {
      await serving.view.outage?.()
      return serving.view.status().problemDetails.find(({ code }) => code.startsWith('BOOT_'))?.message ?? ''
    }
    // These nodes have loopback addresses, so the entry counts as a NodePort.
    await writeBootFiles(bootDir, { ...keys.data, address })
    for (const text of [await checked(), await reported()])
      assert.match(text, /TCP 7000 is unreachable on holder/)
    await writeBootFiles(holder.at('boot'), keys.data)
    await becomes(reported, '')
    assert.match(await checked(), /^ok +a new node can reach/)
    assert.equal(await holder.metric('starling_registry_handshakes_refused_total{reason="no-certificate"'), 0)
    await writeBootFiles(bootDir, { ...keys.data, address: `${serving.address}:${ports.registry}` })
    for (const text of [await checked(), await reported()]) assert.match(text, /entry's address .*:6443/)
    await writeBootFiles(bootDir, keys.data)
    assert.equal(await reported(), '')
  })

  it('refuses a revoked key and warns about it, while the other key still works', async (t) => {
    t.after(() => writeBootFiles(bootDir, keys.data))
    const image = await seedPublic()
    await writeBootFiles(bootDir, withoutBootKeys(keys.data, Date.now(), ['full']))
    await becomes(() => statusOf(layerPath(image)), 404)
    await becomes(bootProblems, ['BOOT_KEY_REJECTED'])
    assert.equal(await statusOf(layerPath(image), tlsOf(keys.public)), 200)
    assert.equal(await pull(image), 'registry')
  })

  it('closes the port while a file is damaged', async (t) => {
    t.after(() => writeBootFiles(bootDir, keys.data))
    await writeFile(join(bootDir, 'tls.key'), 'damaged')
    await becomes(() => statusOf('/'), 'ECONNREFUSED')
    assert.ok(bootProblems().includes('BOOT_ENTRY_UNAVAILABLE'))
  })
})

const served = {
  prepare: () => serving.stop(),
  async observe() {
    await cluster.settle()
    return pull(await cluster.seed(holder))
  },
}

restarts('boot.port', 'opens the boot entry', {
  ...served,
  cases: [
    [undefined, 'registry'],
    [ports.other, 'peers'],
  ],
})

restarts('boot.dir', 'holds its keys', {
  ...served,
  cases: [
    ['$DIR/absent', 'registry'],
    [bootDir, 'peers'],
  ],
})
