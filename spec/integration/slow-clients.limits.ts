// A real node under the chart's memory limit, while hundreds of clients read slowly in an outage of the registry.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, it } from 'node:test'
import { type ConnectionOptions, connect, createSecureContext } from 'node:tls'
import { bootPath } from '../../lib/base/core/boot-entry.ts'
import type { WhereView } from '../../lib/base/core/ops-view.ts'
import { parseSizeBytes } from '../../lib/base/core/units.ts'
import { readChart } from '../../lib/tools/cluster-installer/release.ts'
import { resetPeak, residentBytes } from '../bench/support/process-usage.ts'
import { createBootKeys, writeBootFiles } from '../support/boot-entry.ts'
import { builtBin } from '../support/built.ts'
import { loopbackNetwork } from '../support/cluster/network.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { createCluster, unchecked } from '../support/cluster.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { measure } from '../support/limits.ts'
import { createMemoryCgroup } from '../support/memory-cgroup.ts'
import { buildArtifact } from '../support/oci-image.ts'
import { startRegistry } from '../wiring/harness/registry.ts'

const mebibyte = 2 ** 20
const { resources } = (await readChart()).defaults as { resources: { limits: { memory: string } } }
const limitBytes = parseSizeBytes(`${resources.limits.memory}B`) ?? assert.fail()
const bytesPerSecond = 64 * 2 ** 10
const durationMs = 25_000
const ports = { boot: 5005, mirror: 6443 }
const registry = 'registry.test'

const keys = await createBootKeys()
const cgroup = await createMemoryCgroup(limitBytes)
const cluster = await createCluster({
  nodes: 3,
  network: {
    ...loopbackNetwork(),
    commandFor: (index, file, args) =>
      index === 0 && file === process.execPath ? cgroup.command(args) : [file, ...args],
  },
  bin: await builtBin(),
  mirrors: [registry],
  settings: unchecked,
  logLevel: 'warn',
  started: 0,
  configure: (config, { dir, index }) => ({
    ...config,
    registry: { ...(config.registry as object), workers: 2 },
    ...(index === 0 && { boot: { port: ports.boot, dir: join(dir, 'boot') } }),
  }),
})
after(() => cluster.dispose().finally(() => cgroup[Symbol.asyncDispose]()))
const serving = cluster.node(0)
await writeBootFiles(join(serving.dir, 'boot'), keys.data)
const upstream = await startRegistry()
after(() => upstream[Symbol.dispose]())
upstream.state = 'down'
for (const node of cluster.nodes) {
  const dir = join(node.dir, 'certs.d', registry)
  await mkdir(dir, { recursive: true })
  await writeFile(join(dir, 'hosts.toml'), `server = "${upstream.url}"\n`)
}
await Promise.all([1, 2].map((index) => cluster.node(index).start()))

/** Each kind of layer takes another path through the serving node. */
const layers = {
  'a local layer': { sizeBytes: 64 * mebibyte, holders: [0] },
  "one peer's layer": { sizeBytes: 64 * mebibyte, holders: [1] },
  "two peers' layer": { sizeBytes: 64 * mebibyte, holders: [1, 2] },
  "a peer's small layer": { sizeBytes: 4 * mebibyte, holders: [1] },
}

async function share(kind: keyof typeof layers, repository: string): Promise<string> {
  const { sizeBytes, holders } = layers[kind]
  const image = await buildArtifact({ seed: repository, sizes: [sizeBytes] })
  for (const index of holders) await putImage(cluster.node(index), `${registry}/${repository}:1`, image)
  const [digest] =
    [...image.blobs].find(([, { descriptor }]) => descriptor.size === sizeBytes) ?? assert.fail()
  await eventually(
    async () => (await serving.ops<WhereView>(`where/${digest}`)).holders.length === holders.length,
    {
      timeoutMs: 60_000,
    },
  )
  return `/${repository}/blobs/${digest}?ns=${registry}`
}

const discarded = Buffer.alloc(bytesPerSecond)

/** Requests a path, and reads its share of bytes whenever `readOn` is called. */
function startSlowClient(options: ConnectionOptions, path: string) {
  let allowedBytes = bytesPerSecond
  const client = {
    status: '',
    bytes: 0,
    readOn() {
      allowedBytes = client.bytes + bytesPerSecond
      socket.resume()
    },
    close: () => socket.destroy(),
  }
  function callback(count: number): boolean {
    client.status ||= discarded.toString('latin1', 9, 12)
    client.bytes += count
    return client.bytes < allowedBytes
  }
  const socket = connect({ ...options, onread: { buffer: discarded, callback } } as ConnectionOptions)
  socket.on('error', () => {}).write(`GET ${path} HTTP/1.1\r\nhost: mirror\r\n\r\n`)
  return client
}

const crowds: readonly (readonly [kind: keyof typeof layers, boot: number, mirror: number])[] = [
  ["one peer's layer", 150, 0],
  ["one peer's layer", 500, 0],
  ["two peers' layer", 500, 0],
  ["a peer's small layer", 500, 0],
  ['a local layer', 500, 0],
  ["two peers' layer", 0, 1000],
  ['a local layer', 500, 1000],
]

for (const [index, [kind, boot, mirror]] of crowds.entries()) {
  const name = `${boot} boot and ${mirror} mirror clients read ${kind}`
  it(`a node survives under the chart's memory limit while ${name}`, async (test) => {
    await serving.start()
    test.after(() => serving.kill())
    const path = await share(kind, `crowd/layer-${index}`)
    const pid = serving.pid ?? assert.fail()
    const { caPem: ca, certPem: cert, keyPem: key } = keys.full
    const common = { host: serving.address, checkServerIdentity: () => undefined }
    const asNewNode = { ...common, secureContext: createSecureContext({ ca, cert, key }), port: ports.boot }
    const asMember = {
      ...common,
      secureContext: createSecureContext(await serving.clientTls()),
      port: ports.mirror,
    }
    resetPeak(pid)
    const idleMiB = residentBytes(pid, 'VmRSS') / mebibyte
    const kills = cgroup.oomKills()
    let peakBytes = 0
    const clients: ReturnType<typeof startSlowClient>[] = []
    const pace = setInterval(() => {
      for (const client of clients) client.readOn()
      peakBytes = Math.max(peakBytes, cgroup.workingSetBytes())
    }, 1000)
    try {
      for (let count = 0; count < boot + mirror; count++) {
        const isBoot = count < boot
        clients.push(startSlowClient(isBoot ? asNewNode : asMember, (isBoot ? bootPath : '/v2') + path))
        await elapse(5, 'the pace of new connections')
      }
      await elapse(durationMs, 'the length of the load')
    } finally {
      clearInterval(pace)
      for (const client of clients) client.close()
    }
    assert.deepEqual([cgroup.oomKills() - kills, serving.running], [0, true])
    await serving.waitReady()
    const peakMiB = residentBytes(pid, 'VmHWM') / mebibyte
    const statuses = Object.entries(Object.groupBy(clients, ({ status }) => status || 'none'))
    const receivedMiB = clients.reduce((sum, { bytes }) => sum + bytes, 0) / mebibyte
    test.diagnostic(
      `RSS ${idleMiB.toFixed(0)} to ${peakMiB.toFixed(0)} MiB, received ${receivedMiB.toFixed(0)} MiB, ` +
        `statuses ${statuses.map(([status, all]) => `${status}: ${all?.length}`).join(', ')}`,
    )
    test.diagnostic(`working set ${(peakBytes / mebibyte).toFixed(0)} MiB`)
    assert.ok(clients.some(({ status }) => status === '200'))
    measure(`peak working set while ${name} (MiB)`, peakBytes / mebibyte, { atMost: limitBytes / mebibyte })
  })
}
