import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { hasHardwareAes } from '../../lib/base/system/cpu-features.ts'
import { cipherOptions } from '../../lib/base/system/tls-ciphers.ts'
import { MapFolder } from '../../lib/mirror/registry/integrity/map-folder.ts'
import { mapsPathOf } from '../../lib/mirror/registry/integrity/service.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { startContainerd } from '../support/containerd.ts'
import { eventually } from '../support/eventually.ts'
import { runToEnd } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { realisticImage } from '../support/realistic-image.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { withoutAes } from '../support/without-aes.ts'
import { skipLab, waitHolders } from './containerd-lab.ts'

const [aes, chaCha] = ['TLS_AES_128_GCM_SHA256', 'TLS_CHACHA20_POLY1305_SHA256']

/** The cipher that a peer with these environment variables negotiates with `server`. */
async function cipherWith(server: ClusterNode, env: Readonly<Record<string, string>> = {}): Promise<string> {
  const { ca, cert, key } = await server.clientTls()
  const input = JSON.stringify({
    credentials: { serverCaPem: ca, client: { certPem: cert, keyPem: key } },
    peer: { name: server.name, addresses: [server.address], registryPort: new URL(server.registryUrl).port },
  })
  const script = join(projectDir, 'spec', 'support', 'print-cipher.ts')
  const { code, stdout, stderr } = await runToEnd(process.execPath, [script], {
    input,
    env: { ...process.env, ...env },
  })
  assert.equal(code, 0, stderr)
  return stdout
}

/** Adds a blob to `holder`. `pull` requests it through `puller`, and returns the algorithm of the holder's stored map. */
async function shareBlob(holder: ClusterNode, puller: ClusterNode, seed: string) {
  const image = await realisticImage({ seed, layerCount: 1, sizeBytes: 5_000_000 })
  const { digest } = image.layers[0]!
  await putImage(holder, `registry.test/app:${seed}`, image)
  const maps = new MapFolder(mapsPathOf(join(holder.dir, 'data')))
  return {
    async pull() {
      await waitHolders(puller, digest, [holder.name])
      assert.equal((await puller.fetch(`/v2/app/blobs/${digest}?ns=registry.test`)).digest, digest)
      await eventually(async () => (await maps.load(digest)) !== undefined, { what: 'the stored map' })
      return (await maps.load(digest))?.sums
    },
  }
}

describe('nodes with and without AES instructions', { skip: !hasHardwareAes && 'this CPU has none' }, () => {
  let cluster: Cluster
  let fast: ClusterNode
  let weak: ClusterNode
  before(async () => {
    cluster = await createCluster({ nodes: 2, envOf: ({ index }) => (index === 1 ? withoutAes : {}) })
    fast = cluster.node(0)
    weak = cluster.node(1)
  })
  after(() => cluster?.dispose())

  it('use ChaCha20 unless both ends have them', async () => {
    assert.equal(await cipherWith(fast), aes)
    assert.equal(await cipherWith(fast, withoutAes), chaCha)
    assert.equal(await cipherWith(weak), chaCha)
    assert.equal(await cipherWith(weak, withoutAes), chaCha)
  })

  it('use AES if one end excludes ChaCha20', async () => {
    assert.equal(await cipherWith(weak, { ...withoutAes, NODE_OPTIONS: `--tls-cipher-list=${aes}` }), aes)
  })

  it('follow the preference of a containerd without them', { skip: skipLab }, async (t) => {
    const dir = join(cluster.dir, 'containerd')
    const containerd = await startContainerd({ dir, certsDir: join(dir, 'certs.d'), env: withoutAes })
    t.after(() => containerd.kill())
    await using server = createServer({ ...cipherOptions, ...(await fast.clientTls()) }, (_, response) =>
      response.writeHead(404).end(),
    )
    const ciphers = new Set<string>()
    server.on('secureConnection', (socket) => ciphers.add(socket.getCipher().name))
    await once(server.listen(0, '127.0.0.1'), 'listening')
    const { port } = server.address() as AddressInfo
    await assert.rejects(containerd.ctr('content', 'fetch', '--skip-verify', `127.0.0.1:${port}/app:1`))
    assert.deepEqual([...ciphers], [chaCha])
  })

  it('store the checksum that suits their CPU', async () => {
    assert.equal(await (await shareBlob(fast, weak, 'fast')).pull(), 'gmac')
    assert.equal(await (await shareBlob(weak, fast, 'weak')).pull(), 'crc32')
  })

  it('reuse stored checksums after a rollback and an upgrade', {
    skip: skipWithoutReleased(),
  }, async () => {
    for (const [round, bin] of [await releasedBin(), weak.bin].entries()) {
      const blob = await shareBlob(weak, fast, `round-${round}`)
      assert.equal(await blob.pull(), 'crc32')
      await weak.stop()
      weak.bin = bin
      await weak.start()
      await cluster.waitWhole()
      assert.equal(await blob.pull(), 'crc32')
      const usedMap = async () =>
        ((await weak.metric('starling_integrity_served_total', 'check="map"')) ?? 0) > 0
      await eventually(usedMap, { what: 'a response that the stored map verified' })
      assert.equal((await weak.metric('starling_integrity_hashed_total')) ?? 0, 0)
    }
  })
})
