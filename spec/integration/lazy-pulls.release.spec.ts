import assert from 'node:assert/strict'
import { hash, randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { SpreadView } from '../../lib/base/core/spread.ts'
import { waitState } from '../support/cluster/views.ts'
import { type Cri, openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { runOrFail, runToEnd } from '../support/processes.ts'
import { programFiles } from '../support/program-files.ts'
import { digestOnDisk, madeUp, registry, waitHolders, wrongBlobs } from './containerd-lab.ts'
import { type LazyLab, plainMirror, skipLazyLab, startLazyLab } from './lazy-lab.ts'

const fileSizeBytes = 2 * 2 ** 20
const waiting = { timeoutMs: 60_000 }

/** An image whose two layers are unique. The second has eight files, which a test reads one by one. */
async function buildApp(seed: string) {
  const contents = Array.from({ length: 8 }, () => randomBytes(fileSizeBytes))
  const file = (name: string, bytes: Buffer) => ({ name, sizeBytes: bytes.length, bytes: () => [bytes] })
  const programs = [...(await programFiles('sha256sum')), ...(await programFiles('sleep')).slice(0, 1)]
  const layers = [
    [...programs, file('seed', Buffer.from(seed))],
    contents.map((bytes, index) => file(`file-${index}`, bytes)),
  ]
  const image = await buildImage({
    seed,
    layers: layers.map((files) => ({ sizeBytes: 0, gzip: true, files })),
  })
  return { image, sums: contents.map((bytes) => hash('sha256', bytes)) }
}

describe('a running container whose layers SOCI mounts', { skip: await skipLazyLab() }, () => {
  let scene: LazyLab
  let cri: Cri
  let running: { name: string; image: PlatformImage; sums: string[]; reads: number } | undefined
  const id = `starling-lazy-${process.pid}`
  const ctr = (...args: readonly string[]) => scene.reader.containerd.ctr(...args)

  before(async () => {
    scene = await startLazyLab({ private: [`${registry}/secret`] })
    await scene.useSoci()
    cri = openCri(scene.reader.containerd.socket)
  })
  after(async () => {
    await removeContainer()
    cri?.[Symbol.dispose]()
    await scene?.[Symbol.asyncDispose]()
  })

  async function removeContainer(): Promise<void> {
    if (running === undefined) return
    running = undefined
    await ctr('tasks', 'delete', '--force', id)
    await ctr('containers', 'delete', id)
  }

  /** Replaces the container with one of a new image. */
  async function run(target: string): Promise<PlatformImage> {
    await removeContainer()
    const { image, sums } = await buildApp(target)
    const name = await scene.publish(target, image)
    scene.lab.upstream.forget()
    await cri.pull(name)
    await ctr('run', '--detach', '--snapshotter', 'soci', name, id, '/sleep', '600')
    running = { name, image, sums, reads: 0 }
    return image
  }

  /** Has the container read a file that it has not read before. */
  async function readNextFile(): Promise<void> {
    assert.ok(running)
    const index = running.reads++
    const output = await ctr(
      'tasks',
      'exec',
      '--exec-id',
      `read-${index}`,
      id,
      '/sha256sum',
      `/file-${index}`,
    )
    assert.equal(output.split(' ')[0], running.sums[index])
  }

  const lazyRequests = async () =>
    (await scene.reader.starling.requestLog()).filter(({ lazy }) => lazy === true)
  const upstreamReads = ({ layers }: PlatformImage) =>
    scene.lab.upstream.requests().filter(({ path }) => layers.some(({ digest }) => path.includes(digest)))

  async function snapshotterVerdict(): Promise<string | undefined> {
    const { starling, containerd } = scene.reader
    const flags = [
      '--config',
      starling.configFile,
      '--containerd-config',
      containerd.configFile,
      '-o',
      'json',
    ]
    const { stdout } = await runToEnd(process.execPath, [starling.bin, 'check', ...flags])
    return (JSON.parse(stdout) as CheckLine[]).find(({ what }) => what === 'snapshotter')?.verdict
  }

  it('does not depend on Starling by default', async () => {
    const image = await run('declined:1')
    assert.deepEqual(new Set((await lazyRequests()).map(({ status }) => status)), new Set([404]))
    assert.equal(await snapshotterVerdict(), 'warning')
    await scene.reader.starling.kill()
    await readNextFile()
    assert.notDeepEqual(upstreamReads(image), [])
  })

  it('with lazyPulls, starts from a peer and transfers about what it reads', async () => {
    await scene.useTransfer({ lazyPulls: true, lazyMaxDiskPercent: 0 })
    const image = await run('app:1')
    await readNextFile()
    const data = (await lazyRequests()).filter(({ path }) =>
      String(path).includes(image.layers[1]?.digest ?? ''),
    )
    const bytes = data.reduce((sum, request) => sum + Number(request.bytes), 0)
    assert.ok(bytes >= fileSizeBytes / 2 && bytes <= 2 * fileSizeBytes, `${bytes} bytes`)
    assert.deepEqual(upstreamReads(image), [])
    assert.equal(await snapshotterVerdict(), 'ok')
  })

  it('keeps reading after a peer gets the same repository from another registry', async () => {
    const [, target] = running?.name.split(`${registry}/`) ?? []
    const name = `${madeUp}/${target}`
    await scene.lab.import(0, name, await buildImage({ seed: name, layers: [{ sizeBytes: 1000 }] }))
    await waitHolders(scene.reader.starling, name, ['node-1'])
    await readNextFile()
  })

  it('keeps reading from a slow holder', async () => {
    await scene.network.setRate(0, '4mbit')
    await readNextFile()
    await scene.network.setRate(0, '10gbit')
  })

  /** Starts the killed holder once a read has missed it. A holder that is already declared dead gets no request. */
  async function readUntilHolderReturns(): Promise<void> {
    const { starling } = scene.reader
    const misses = async () =>
      ((await starling.metric('starling_transfers_total', '{outcome="unreachable"}')) ?? 0) +
      ((await starling.metric('starling_lookups_total', '{result="no-holder"}')) ?? 0)
    const before = await misses()
    const restart = async () => {
      await eventually(async () => (await misses()) > before, waiting)
      await scene.holder.starling.start()
    }
    await Promise.all([readNextFile(), restart()])
  }

  it('waits for its only holder to return', async () => {
    await scene.holder.starling.kill()
    await readUntilHolderReturns()
  })

  it('also waits for a holder that is declared dead', async () => {
    await scene.holder.starling.kill()
    await waitState([scene.reader.starling], [scene.holder.starling], 'dead', waiting.timeoutMs)
    await readUntilHolderReturns()
  })

  it('survives a restart of the local Starling', async () => {
    await scene.reader.starling.kill()
    await Promise.all([readNextFile(), scene.reader.starling.start()])
  })

  it('gets a local copy only within the disk limit, and without another read', async () => {
    assert.ok(running)
    const { image } = running
    const { starling, containerd } = scene.reader
    const hasRefused = () =>
      starling.logs().some(({ level, layer }) => level === 'warn' && layer !== undefined)
    await eventually(hasRefused, waiting)
    assert.deepEqual(
      await wrongBlobs(containerd, image),
      image.layers.map(({ digest }) => digest),
    )
    await scene.useTransfer({ lazyPulls: true, lazyMaxDiskPercent: 100 })
    for (const { digest } of image.layers)
      await waitHolders(scene.holder.starling, digest, ['node-1', 'node-2'])
    assert.deepEqual(await wrongBlobs(containerd, image), [])
    await eventually(async () => (await starling.metric('starling_lazy_layers_pending')) === 0)
  })

  it('gets no layer of a private image through the plain listener', async () => {
    const image = await buildImage({ seed: 'secret', layers: [{ sizeBytes: 1000 }] })
    await scene.lab.import(0, `${registry}/secret:1`, image)
    const digest = image.layers[0]?.digest ?? ''
    await waitHolders(scene.reader.starling, digest, ['node-1'])
    const script = `for (const [name, range] of [['secret', '0-1'], ['secret', '0-999'], ['app', '0-1']]) {
      const headers = { range: 'bytes=' + range, 'user-agent': 'Go-http-client/1.1' }
      const url = 'http://${plainMirror}/v2/' + name + '/blobs/${digest}?ns=${registry}'
      console.log(String((await fetch(url, { headers })).status))
    }`
    const [file, ...args] = scene.network.commandFor(1, process.execPath, ['--eval', script])
    assert.equal((await runOrFail(file, args)).stdout, '404\n503\n404\n')
  })

  it('outlives its holder once it has the copy, which is removed with the image', async () => {
    assert.ok(running)
    const { name, image } = running
    await scene.holder.starling.kill()
    await readNextFile()
    assert.deepEqual(upstreamReads(image), [])
    await removeContainer()
    await cri.removeImage(name)
    for (const { digest } of image.layers)
      await eventually(
        async () => (await digestOnDisk(scene.reader.containerd, digest)) === undefined,
        waiting,
      )
  })

  it('spread --copies makes its node a complete holder of an image that no peer has', async () => {
    const { image } = await buildApp('spread')
    const name = await scene.publish('spread:1', image)
    const client = createOpsClient(scene.reader.starling.opsSocket, 30_000)
    const authority = join(scene.lab.cluster.trustDir, 'ca')
    const request = { images: [name], authority, maxDiskPercent: 100, copies: 1, nodes: ['node-2'] }
    const { id } = await client.admin<SpreadView>('spread-start', request)
    const view = await eventually(async () => {
      const current = await client.admin<SpreadView>('spread-show', { id })
      return current.state === 'running' ? undefined : current
    }, waiting)
    assert.equal(view.state, 'done', JSON.stringify(view.nodes))
    assert.deepEqual(await wrongBlobs(scene.reader.containerd, image), [])
  })
})
