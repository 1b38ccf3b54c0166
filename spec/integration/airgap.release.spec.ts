import assert from 'node:assert/strict'
import { mkdir, rename, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import { createLayoutImageWriter } from '../../lib/adapters/stores/oci-layout/image-writer.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import type { ClusterNode } from '../support/cluster/node-process.ts'
import { type Cluster, createCluster, unchecked } from '../support/cluster.ts'
import { eventually } from '../support/eventually.ts'
import { writeDockerArchive, writeOciArchive } from '../support/oci-files.ts'
import { buildImage, hostPlatform } from '../support/oci-image.ts'
import { hasProblem } from '../support/problems.ts'
import { runToEnd } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { compressors, drop, dropEachForm, offered, registry } from './airgap-lab.ts'

const imports = async (node: ClusterNode) => (await node.ops<StatusView>('status')).imports

/** Pulls as containerd does, and verifies every digest. */
async function pull(node: ClusterNode, repository: string, reference: string): Promise<string> {
  const path = `/v2/team/${repository}`
  const ns = `?ns=${registry}`
  const head = await node.fetch(`${path}/manifests/${reference}${ns}`, { method: 'HEAD' })
  assert.equal(head.status, 200, `${repository}:${reference} at ${node.name}`)
  const digest = String(head.headers['docker-content-digest'])
  const manifest = await node.fetch(`${path}/manifests/${digest}${ns}`)
  assert.equal(manifest.digest, digest)
  const { config, layers } = JSON.parse(String(manifest.body)) as {
    config: { digest: string }
    layers: { digest: string }[]
  }
  for (const blob of [config, ...layers]) {
    const got = await node.fetch(`${path}/blobs/${blob.digest}${ns}`)
    assert.equal(got.digest, blob.digest)
  }
  return digest
}

describe('three OCI layout nodes in an air gap', {
  skip: skipWithout(...compressors),
}, () => {
  let cluster: Cluster
  before(async () => {
    // These nodes have neither a registry nor a hosts.toml.
    cluster = await createCluster({ settings: unchecked, nodes: 3, mirrors: [registry] })
  })
  after(() => cluster?.dispose())

  it('archives of every format and compression imported on one node are pulled by the others, by tag and by digest', async () => {
    const dropped = await dropEachForm(cluster.node(0))
    for (const { repository } of dropped) {
      for (const index of [1, 2]) {
        const node = cluster.node(index)
        await offered(node, repository)
        const digest = await pull(node, repository, '1')
        assert.equal(await pull(node, repository, digest), digest)
      }
    }
    assert.deepEqual(
      (await imports(cluster.node(0)))?.files.map(({ file, problem }) => [file, problem]).sort(),
      dropped.map(({ file }) => [file, undefined]).sort(),
    )
  })

  it('a broken archive is reported and retried when it changes, and removing an archive removes its pin', async () => {
    const node = cluster.node(1)
    const file = join(node.dir, 'data', 'images', 'picture.tar.zst')
    await mkdir(join(node.dir, 'data', 'images'), { recursive: true })
    await writeFile(file, Buffer.from('ffd8ffe000104a464946', 'hex'))
    await eventually(async () => (await imports(node))?.files[0]?.problem !== undefined, {
      timeoutMs: 10_000,
    })
    assert.ok(hasProblem(await node.ops<StatusView>('status'), 'IMPORT_FAILED', 'picture.tar.zst'))
    await writeFile(join(node.dir, 'data', 'images', 'notes.md'), '# Images\n')
    await eventually(async () => (await imports(node))?.leftAlone?.[0]?.file === 'notes.md', {
      timeoutMs: 10_000,
    })
    const { stdout } = await node.cli('status')
    assert.match(stdout, /skipped: notes\.md: neither an archive nor a reference list/)
    const link = join(node.dir, 'data', 'images', 'link.tar')
    await symlink('nowhere', link)
    await eventually(
      async () => hasProblem(await node.ops<StatusView>('status'), 'IMPORT_FAILED', 'link.tar'),
      { timeoutMs: 10_000, what: 'the dangling link is reported' },
    )
    await rm(link)
    await eventually(async () => (await imports(node))?.files.length === 1, { timeoutMs: 10_000 })
    const image = await buildImage({ seed: 'mended', layers: [{ sizeBytes: 5000 }] })
    const name = `${registry}/team/mended:1`
    await writeOciArchive(`${file}.aside`, [{ name, image }])
    await rename(`${file}.aside`, file)
    await eventually(async () => (await imports(node))?.files[0]?.images[0] === name, { timeoutMs: 10_000 })
    const labels = async () => {
      const writer = await createLayoutImageWriter(join(node.dir, 'oci'))
      return (await writer.images()).find((stored) => stored.name === name)?.labels ?? {}
    }
    assert.equal((await labels())['io.cri-containerd.pinned'], 'pinned')
    await rm(file)
    await eventually(async () => (await labels())['io.cri-containerd.pinned'] === undefined, {
      timeoutMs: 10_000,
    })
    assert.equal(await pull(node, 'mended', '1'), image.root.digest)
  })

  it('an archive for another platform does not resolve the tag, and the reason is reported', async () => {
    const [own, other] = [hostPlatform(), { os: 'linux', architecture: 'riscv64' }]
    const name = `${registry}/team/kinds:1`
    const images = await Promise.all(
      [own, other].map((platform) => buildImage({ seed: 'kinds', layers: [{ sizeBytes: 5000 }], platform })),
    )
    const [mine, foreign] = images
    assert.ok(mine !== undefined && foreign !== undefined)
    await drop(cluster.node(0), 'kinds-riscv64.tar', (path) => writeDockerArchive(path, name, foreign))
    const explained = async (node: ClusterNode) => (await node.cli('explain', name)).stdout
    await eventually(
      async () => /node-1 has it only for linux\/riscv64/.test(await explained(cluster.node(1))),
      {
        timeoutMs: 20_000,
        what: 'explain names the node and its platform',
      },
    )
    const path = `/v2/team/kinds/manifests/1?ns=${registry}`
    for (const node of cluster.nodes) {
      const { status, headers } = await node.fetch(path, { method: 'HEAD' })
      assert.equal(status, 404)
      assert.match(String(headers['starling-reason']), /only for linux\/riscv64/)
    }
    await drop(cluster.node(1), 'kinds.tar', (path) => writeOciArchive(path, [{ name, image: mine }]))
    await offered(cluster.node(2), 'kinds')
    for (const node of cluster.nodes) {
      assert.equal(await pull(node, 'kinds', '1'), mine.root.digest)
      assert.ok(!hasProblem(await node.ops<StatusView>('status'), 'TAG_DISPUTED'))
    }
    const { configFile } = cluster.node(2)
    const args = ['pull', '--config', configFile, '--platform', 'linux/riscv64', name]
    const there = await runToEnd(process.execPath, [starlingBin, ...args], { timeoutMs: 20_000 })
    assert.match(there.stdout, /linux\/riscv64/)
  })

  it('a node that is killed during an import completes it after a restart, and imports nothing twice', async () => {
    const node = cluster.node(2)
    const image = await buildImage({
      seed: 'killed',
      layers: [{ sizeBytes: 30_000_000 }, { sizeBytes: 4_000_000 }],
    })
    const name = `${registry}/team/killed:1`
    await drop(node, 'killed.tar', (path) => writeDockerArchive(path, name, image))
    for (const afterMs of [1100, 60, 250]) {
      await delay(afterMs)
      await node.kill()
      await node.start()
    }
    await eventually(async () => (await imports(node))?.files[0]?.images[0] === name, { timeoutMs: 20_000 })
    await offered(node, 'killed')
    const digest = await pull(node, 'killed', '1')
    const done = () => node.logs().filter((line) => line.msg === 'images were imported').length
    const before = done()
    await node.stop()
    await node.start()
    await eventually(async () => (await imports(node))?.files[0]?.images[0] === name, { timeoutMs: 5000 })
    const moment = new Date()
    await utimes(join(node.dir, 'data', 'images', 'killed.tar'), moment, moment)
    const known = () => node.logs().some(({ msg }) => String(msg).startsWith('skipped the import'))
    await eventually(known, { timeoutMs: 10_000, what: 'the touched file is recognized by its content' })
    assert.equal(done(), before)
    await offered(cluster.node(0), 'killed')
    assert.equal(await pull(cluster.node(0), 'killed', '1'), digest)
  })
})
