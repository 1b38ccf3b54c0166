import assert from 'node:assert/strict'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { LayoutWriter } from '../../lib/adapters/stores/oci-layout/writer.ts'
import type { PullReport } from '../../lib/images/pull/diagnose.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { putImage } from '../support/cluster/put-image.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { assertMentions } from '../support/errors.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, buildIndex, hostPlatform } from '../support/oci-image.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'

const registry = 'pull.test'

describe('starling pull', () => {
  let cluster: Cluster
  before(async () => {
    cluster = await createCluster({ nodes: 3, mirrors: [registry] })
    const { configFile } = cluster.node(2)
    await runOrFail(process.execPath, [starlingBin, 'configure', '--config', configFile])
  })
  after(() => cluster?.dispose())

  const command = (node: ClusterNode, ...args: string[]) =>
    runToEnd(process.execPath, [starlingBin, 'pull', '--config', node.configFile, ...args], {
      timeoutMs: 60_000,
    })

  async function known(node: ClusterNode, repository: string): Promise<void> {
    const path = `/v2/${repository}/manifests/1?ns=${registry}`
    await eventually(async () => (await node.fetch(path, { method: 'HEAD' })).status === 200, {
      timeoutMs: 15_000,
      what: `${repository} at ${node.name}`,
    })
  }

  it('shows which nodes served which layer at what rate, and stores nothing', async () => {
    const image = await buildImage({ seed: 'pull', layers: [{ sizeBytes: 40_000_000 }, { sizeBytes: 5 }] })
    const index = await buildIndex([{ image, platform: hostPlatform() }])
    const name = `${registry}/team/app:1`
    for (const holder of [0, 1]) await putImage(cluster.node(holder), name, index)
    await known(cluster.node(2), 'team/app')
    const run = await command(cluster.node(2), name, '--output', 'json')
    assert.equal(run.code, 0, run.stderr)
    const report = JSON.parse(run.stdout) as PullReport
    assert.deepEqual(
      report.pieces.map(({ kind }) => kind),
      ['index', 'manifest', 'config', 'layer', 'layer'],
    )
    assert.deepEqual([report.digest, report.asksMirror, report.failure], [index.root.digest, true, null])
    const layer = report.pieces.find(({ digest }) => digest === image.layers[0]?.digest)
    assert.ok(layer !== undefined && layer.bytesPerSecond > 0)
    assert.equal(layer.source, 'peer')
    // If a second holder raced for the last bytes, they count for both holders.
    assert.ok(layer.peers.reduce((sum, { bytes }) => sum + bytes, 0) >= layer.sizeBytes)
    for (const { name: peer } of layer.peers) assert.match(peer, /^node-[12]$/)
    const again = await command(cluster.node(2), `${registry}/team/app@${index.root.digest}`)
    assert.equal(again.code, 0, again.stderr)
    assert.match(again.stdout, /^layer +sha256:[0-9a-f]{12} +38\.1 MiB +\d+ ms +.*\/s +node-[12]/m)
    const own = await command(cluster.node(0), name)
    assert.match(own.stdout, /^layer .* this node$/m)
    assert.match(own.stderr, /containerd does not use this mirror for pull\.test/)
  })

  it('reports in one line what is unavailable, why, and where containerd would fall back to', async () => {
    const absent = await command(cluster.node(2), `${registry}/team/none:1`)
    assert.deepEqual([absent.code, absent.stdout], [1, ''])
    assert.equal(
      absent.stderr,
      'starling: pull.test/team/none:1 is not available: no live node of the cluster announces pull.test/team/none:1; containerd would fall back to https://pull.test\n',
    )
    const image = await buildImage({ seed: 'gap', layers: [{ sizeBytes: 1000 }, { sizeBytes: 70_000 }] })
    const writer = await LayoutWriter.open(join(cluster.node(0).dir, 'oci'))
    const gap = image.layers[1]?.digest
    for (const [digest, blob] of image.blobs) if (digest !== gap) await writer.addBlob(blob.bytes(), digest)
    await writer.putImages([{ name: `${registry}/team/gap:1`, descriptor: image.root }])
    await known(cluster.node(2), 'team/gap')
    const partial = await command(cluster.node(2), `${registry}/team/gap:1`)
    assert.equal(partial.code, 1)
    assert.match(partial.stdout, /^layer .* node-1$/m)
    assertMentions(partial.stderr, `layer ${gap}`, 'fall back')
    assert.equal(partial.stderr.trim().split('\n').length, 1)
  })

  it('reports that a pull would fail if containerd has no fallback', async () => {
    const node = cluster.node(2)
    const folder = join(node.dir, 'certs.d', registry)
    await rm(folder, { recursive: true })
    await mkdir(folder)
    await writeFile(join(folder, 'hosts.toml'), `server = "${node.registryUrl}"\n[host]\n`)
    const { code, stderr } = await command(node, `${registry}/team/none:1`)
    assert.equal(code, 1)
    assert.match(stderr, /; containerd has no fallback, so a pull would fail$/m)
  })

  it('reports in one line that the node is not running', async () => {
    const node = cluster.node(1)
    await node.stop()
    const { code, stdout, stderr } = await command(node, `${registry}/team/app:1`)
    assert.deepEqual([code, stdout], [1, ''])
    assertMentions(stderr, node.registryUrl)
    assert.equal(stderr.trim().split('\n').length, 1)
  })
})
