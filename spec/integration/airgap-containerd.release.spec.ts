import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createContainerdImageWriter } from '../../lib/adapters/stores/containerd/image-writer.ts'
import { type Cluster, createCluster } from '../support/cluster.ts'
import { skippedWithoutContainers } from '../support/container-probe.ts'
import {
  containerdAvailable,
  containerdVersion,
  startContainerd,
  type TestContainerd,
} from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { writeDockerArchive } from '../support/oci-files.ts'
import { buildImage, hostPlatform, type PlatformImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { programFiles } from '../support/program-files.ts'
import { skipWithout } from '../support/requirements.ts'
import { starlingBin } from '../support/starling-program.ts'
import { drop, dropEachForm, offered, registry } from './airgap-lab.ts'

const pause = `${registry}/team/pause:1`
const [major, minor] = containerdAvailable() === undefined ? await containerdVersion() : [0, 0]
/** Older versions do not report pins to the kubelet, regardless of the labels. */
const tellsPins = major > 1 || minor >= 7

describe('three containerd nodes in an air gap', {
  skip: containerdAvailable() ?? skipWithout('gzip', 'zstd'),
}, () => {
  let cluster: Cluster
  const containerds: TestContainerd[] = []
  before(async () => {
    cluster = await createCluster({
      nodes: 3,
      mirrors: [registry],
      // Disable the fallback, so that containerd does not try to resolve the nonexistent registry.
      configure: (config) => ({ ...config, 'disable-default-registry-endpoint': true }),
      async store(place) {
        const certsDir = join(place.dir, 'certs.d')
        const dir = join(place.dir, 'cd')
        const containerd = await startContainerd({ dir, certsDir, cri: { sandboxImage: pause, certsDir } })
        containerds[place.index] = containerd
        return { type: 'containerd', socket: containerd.socket }
      },
    })
    for (const node of cluster.nodes)
      await runOrFail(process.execPath, [starlingBin, 'configure', '--config', node.configFile])
  })
  after(async () => {
    await cluster?.dispose()
    await Promise.all(containerds.map((containerd) => containerd.kill()))
  })

  const containerd = (index: number): TestContainerd => {
    const found = containerds[index]
    if (found === undefined) throw new Error(`there is no containerd ${index}`)
    return found
  }

  it('Docker and OCI archives imported on one node are pulled by the others, by tag and by digest', async () => {
    const dropped = await dropEachForm(cluster.node(0), ['', '.zst'])
    // One node pulls by tag first and the other by digest, so that each method downloads the data once.
    const pullAll = async (index: number) => {
      for (const { repository } of dropped) {
        const digest = await offered(cluster.node(index), repository)
        const name = `${registry}/team/${repository}`
        const ways = [`${name}:1`, `${name}@${digest}`]
        for (const way of index === 1 ? ways : ways.reverse()) {
          await containerd(index).pull(way)
          const [line = ''] = (await containerd(index).ctr('images', 'check', `name==${way}`))
            .split('\n')
            .filter((text) => text.startsWith(way))
          assert.match(line, new RegExp(`${digest} complete`), `${way} at ${index}`)
        }
      }
    }
    await Promise.all([pullAll(1), pullAll(2)])
    const labels = await containerd(0).ctr('images', 'ls')
    for (const { repository } of dropped) {
      assert.match(
        labels,
        new RegExp(
          `/${repository}:1 .*io\\.cri-containerd\\.image=managed.*io\\.cri-containerd\\.pinned=pinned`,
        ),
      )
    }
  })

  it('each pull gets its own platform, whether the archives for two platforms are on one node or on two', async () => {
    const [own, other] = [hostPlatform(), { os: 'linux', architecture: 'riscv64' }]
    const layers = [{ sizeBytes: 9000 }]
    const mine = await buildImage({ seed: 'kinds', layers, platform: own })
    const foreign = await buildImage({ seed: 'kinds', layers, platform: other })
    const archive = (index: number, repository: string, image: PlatformImage, kind: string) =>
      drop(cluster.node(index), `${repository}-${kind}.tar`, (path) =>
        writeDockerArchive(path, `${registry}/team/${repository}:1`, image),
      )
    await archive(0, 'folder', mine, 'own')
    await archive(0, 'folder', foreign, 'other')
    await archive(0, 'nodes', foreign, 'other')
    await archive(1, 'nodes', mine, 'own')
    // Between its two imports, the tag names only the first platform.
    const isJoined = async () => {
      const listed = await containerd(0).ctr('images', 'ls', `name==${registry}/team/folder:1`)
      const digests = await Promise.all([1, 2].map((index) => offered(cluster.node(index), 'folder')))
      return listed.includes('linux/riscv64') && digests.every((digest) => listed.includes(digest))
    }
    await eventually(isJoined, { timeoutMs: 20_000, what: 'both archives are imported and announced' })
    using cri = openCri(containerd(2).socket)
    for (const repository of ['folder', 'nodes']) {
      const name = `${registry}/team/${repository}:1`
      await offered(cluster.node(2), repository)
      assert.equal(await cri.pull(name), mine.config.digest, `${repository}, as a kubelet pulls it`)
      await containerd(1).pull(name)
      using there = openCri(containerd(1).socket)
      await eventually(
        async () =>
          (await there.images()).find(({ repoTags }) => repoTags.includes(name))?.id === mine.config.digest,
        { what: `${repository} by ctr` },
      )
    }
    const name = `${registry}/team/folder:1`
    await containerd(2).pull(name, '--platform', 'linux/riscv64')
    assert.match(await containerd(2).ctr('content', 'ls'), new RegExp(foreign.config.digest))
  })

  it('a pod sandbox runs from an imported image, and on another node from a CRI pull of it', {
    skip: skipWithout('runc', 'containerd-shim-runc-v2', 'ldd', 'sleep'),
  }, async (t) => {
    if (await skippedWithoutContainers(t, containerd(0), cluster.dir)) return
    await using sandboxes = new AsyncDisposableStack()
    const run = async (index: number): Promise<string> => {
      const cri = openCri(containerd(index).socket)
      sandboxes.defer(() => cri[Symbol.dispose]())
      const id = await cri.runSandbox(`pod-${index}`, join(cluster.node(index).dir, 'pods'))
      sandboxes.defer(() => cri.removeSandbox(id))
      assert.equal(await cri.sandboxState(id), 'SANDBOX_READY')
      assert.match(await containerd(index).ctr('tasks', 'ls'), new RegExp(`^${id} .*RUNNING`, 'm'))
      const info = JSON.parse(await containerd(index).ctr('containers', 'info', id)) as { Image: string }
      assert.equal(info.Image, pause)
      return id
    }
    const askedHere = (index: number, what: RegExp) =>
      cluster
        .node(index)
        .logs()
        .filter((line) => line.msg === 'request' && line.fromPeer === false && what.test(String(line.path)))
    await assert.rejects(run(0), /air-gap\.test/, 'nobody has the image')
    await eventually(() => askedHere(0, /team\/pause/).length > 0, { what: 'containerd asked for it' })
    const image = await pauseImage()
    await drop(cluster.node(0), 'pause.tar', (path) => writeDockerArchive(path, pause, image), '.gz')
    const digest = await offered(cluster.node(0), 'pause')
    using cri = openCri(containerd(0).socket)
    const seen = await eventually(
      async () => (await cri.images()).find(({ repoTags }) => repoTags.includes(pause)),
      { what: 'CRI sees the image' },
    )
    assert.equal(seen.id, image.config.digest)
    if (tellsPins) assert.equal(seen.pinned, true)
    const own = await pinsAt(containerd(0), pause)
    assert.deepEqual(own, ['pinned'])
    await run(0)
    await offered(cluster.node(1), 'pause')
    await run(1)
    assert.match(await containerd(1).ctr('images', 'ls', `name==${pause}`), new RegExp(digest))
    const served = await eventually(
      () => {
        const blobs = askedHere(1, /team\/pause\/blobs/)
        return blobs.length >= 2 ? blobs : undefined
      },
      { what: 'the log of what CRI pulled' },
    )
    for (const { peers } of served) assert.match(JSON.stringify(peers), /node-1/)
    assert.deepEqual(askedHere(0, /team\/pause\/blobs/), [], 'nothing is pulled where it was imported')
  })
})

/** An idle image, like the Kubernetes pause image. */
async function pauseImage(): Promise<PlatformImage> {
  const files = await programFiles('sleep')
  return buildImage({
    seed: 'pause',
    layers: [{ sizeBytes: 0, files }],
    entrypoint: ['/sleep', '300'],
  })
}

async function pinsAt({ socket }: TestContainerd, name: string): Promise<(string | undefined)[]> {
  const writer = await createContainerdImageWriter(socket, 'k8s.io')
  try {
    const found = (await writer.images()).filter((image) => image.name === name)
    return found.map(({ labels }) => labels['io.cri-containerd.pinned'])
  } finally {
    await writer.close()
  }
}
