import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { LayoutWriter } from '../../lib/adapters/stores/oci-layout/writer.ts'
import { createConfig, initTrust, parseConfig, StarlingError, startNode } from '../../lib/index.ts'
import { opsGet } from '../support/cluster/ops-client.ts'
import { eventually } from '../support/eventually.ts'
import { recordingLog } from '../support/fake-cluster.ts'
import { makeTestCluster, writeTestCredentials } from '../support/test-trust.ts'

describe('embedding', () => {
  let dir = ''
  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'starling-embed-'))
    const credentials = (await makeTestCluster({ nodes: [{ name: 'node-1' }] })).get('node-1')
    assert.ok(credentials)
    await writeTestCredentials(join(dir, 'trust'), credentials)
  })
  afterEach(() => rm(dir, { recursive: true, force: true }))

  function configFor(port: number) {
    const text = `
node: {name: node-1}
dataDir: data
registries: registries.yaml
registry: {listen: '127.0.13.1:${port}'}
p2p: {listen: '127.0.13.1:${port + 1}'}
store: {type: oci-layout, path: store}
trust: {dir: trust}
ops: {socket: ops.sock}
`
    return parseConfig(text, join(dir, 'config.yaml'), { hostname: 'node-1', folder: dir })
  }

  it('opens no port while nothing is mirrored, and reports the reason', async () => {
    const log = recordingLog()
    const node = await startNode(configFor(23_100), log)
    try {
      const status = node.view.status()
      assert.equal(status.sharing.active, false)
      assert.match(status.sharing.reason, /lists no registry under mirrors/)
      assert.deepEqual([status.registryListen, status.p2pListen], [[], []])
      assert.equal(log.lines.filter((line) => /no registry is mirrored/.test(line.message)).length, 1)
      assert.equal(node.view.ready().ready, true)
    } finally {
      await node.stop()
    }
  })

  it('is not ready before it has written every hosts.toml', async () => {
    const names = Array.from({ length: 50 }, (_, index) => `registry-${index}.test`)
    await writeFile(join(dir, 'registries.yaml'), `mirrors: {${names.join(', ')}}`)
    const config = { ...configFor(23_190), manageHosts: true, certsDir: join(dir, 'certs.d') }
    await LayoutWriter.open(join(dir, 'store'))
    const starting = startNode(config, recordingLog())
    try {
      await eventually(async () => (await opsGet(config.ops.socket, '/readyz')).status === 200, {
        intervalMs: 1,
        timeoutMs: 60_000,
      })
      assert.deepEqual(
        names.filter((name) => !existsSync(join(config.certsDir, name, 'hosts.toml'))),
        [],
      )
    } finally {
      await (await starting).stop()
    }
  })

  it('starts from an in-memory config and generated trust files, and signals readiness', async () => {
    await initTrust({ dir: join(dir, 'made'), nodes: [{ name: 'node-7', addresses: ['127.0.13.1'] }] })
    const config = createConfig(
      {
        node: { name: 'node-7' },
        dataDir: 'data',
        registry: { listen: '127.0.13.1:23140' },
        p2p: { listen: '127.0.13.1:23141' },
        store: { type: 'oci-layout', path: 'store' },
        trust: { dir: 'made/node-7' },
        ops: { socket: 'ops.sock' },
      },
      { folder: dir, registries: { mirrors: { 'docker.io': {} } } },
    )
    const node = await startNode(config, recordingLog())
    try {
      await assert.rejects(node.whenReady({ signal: AbortSignal.abort() }), /not ready: the store/)
      await mkdir(join(dir, 'store'))
      await writeFile(join(dir, 'store', 'oci-layout'), '{"imageLayoutVersion":"1.0.0"}')
      await writeFile(join(dir, 'store', 'index.json'), '{"schemaVersion":2,"manifests":[]}')
      await node.whenReady({ signal: AbortSignal.timeout(20_000) })
      assert.deepEqual(node.view.status().registryListen, ['127.0.13.1:23140'])
      assert.equal(node.view.where('docker.io/library/alpine:3').code, 'nobody')
    } finally {
      await node.stop()
    }
  })

  it('names the invalid key in a programmatic configuration', () => {
    assert.throws(
      () => createConfig({ shutdownGrace: 'soon' }),
      (error) => error instanceof StarlingError && /shutdownGrace/.test(error.format()),
    )
  })

  it('refuses a locked data directory, and releases its resources on stop', async () => {
    const config = configFor(23_120)
    const node = await startNode(config, recordingLog())
    await assert.rejects(
      startNode(config, recordingLog()),
      (error) => error instanceof StarlingError && error.code === 'DATA_DIR_LOCKED',
    )
    await node.stop()
    await node.stop()
    const again = await startNode(config, recordingLog())
    await again.stop()
  })

  it('fails to start if a trust file is missing', async () => {
    await rm(join(dir, 'trust', 'psk'))
    await assert.rejects(
      startNode(configFor(23_130), recordingLog()),
      (error) => error instanceof StarlingError && /psk/.test(error.format()),
    )
  })
})
