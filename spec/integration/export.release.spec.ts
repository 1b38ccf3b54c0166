import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, stat, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { TransfersView } from '../../lib/base/core/activity-view.ts'
import { digestHex } from '../../lib/base/core/digest.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { startContainerd } from '../support/containerd.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { fakeKubectl } from '../support/fake-kubectl.ts'
import { buildImage, buildIndex, hostPlatform } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { runCli } from '../tools/cli/run-cli.ts'
import { type Lab, madeUp, registry, skipLab, startLab, waitHolders, wrongBlobs } from './containerd-lab.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 250 }
const foreignPlatform = { os: 'linux', architecture: 's390x' }
const base = await buildImage({ seed: 'base', layers: [{ sizeBytes: 100_000, gzip: true }] })
const imageOf = (seed: string, platform = hostPlatform()) =>
  buildImage({ seed, base, platform, layers: [{ sizeBytes: 2_500_000 }] })
const [secret, open, own, foreign] = await Promise.all([
  imageOf('secret'),
  imageOf('open'),
  imageOf('own'),
  imageOf('foreign', foreignPlatform),
])
const index = await buildIndex([
  { image: await imageOf('never pulled', foreignPlatform), platform: foreignPlatform },
  { image: secret, platform: hostPlatform() },
])
const names = {
  secret: `${registry}/team/secret:latest`,
  open: `${madeUp}/team/open:1`,
  foreign: `${madeUp}/team/foreign:1`,
  own: 'unshared.test/own:1',
}

describe('starling export, while a registry that requires credentials is down', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  let lab: Lab
  let dir: string
  let file: string
  const run = (command: string, ...args: string[]) =>
    runCli(command, '--config', lab.node(1).starling.configFile, ...args)
  const exportTo = (...args: string[]) => run('export', '--output', file, ...args)

  before(async () => {
    dir = undo.use(await tempFolder('export')).path
    file = join(dir, 'out', 'my images.tar')
    await mkdir(join(dir, 'out'))
    lab = undo.use(
      await startLab({
        nodes: 2,
        cri: true,
        registryKind: 'token',
        // The nodes stand for Kubernetes nodes, although they have no kubelet.
        configure: (config) => ({ ...config, public: { duringOutage: false } }),
      }),
    )
    await lab.push('team/secret:latest', index)
    using cri = openCri(lab.node(0).containerd.socket)
    await cri.pull(names.secret, pullSecret)
    await lab.import(0, names.open, open)
    await lab.import(0, names.foreign, foreign)
    await lab.import(1, names.own, own)
    const { starling } = lab.node(1)
    for (const name of [names.secret, names.foreign])
      await waitHolders(starling, name, [lab.node(0).starling.name])
    await eventually(async () => {
      const images = await starling.ops<ImageView[]>('images')
      return images.some(
        ({ reference, withoutRegistry }) => reference === names.open && withoutRegistry?.pullable,
      )
    }, waiting)
    await lab.upstream.stop()
  })
  after(() => undo.disposeAsync())

  it("writes a peer's and its own images, which every containerd loads with their names and digests", async () => {
    const { code, stderr } = await exportTo(names.secret, `${names.open}@${open.root.digest}`, names.own)
    assert.equal(code, 0, stderr)
    assert.equal((await stat(file)).mode & 0o777, 0o600)
    assert.deepEqual(stderr.match(/(?<=^ {2})\S+/gm), [names.secret, names.own])
    for (const [at, release] of (await containerdReleases()).entries()) {
      const containerd = await startContainerd({ dir: join(dir, `cd${at}`), release, cri: {} })
      await using _stop = { [Symbol.asyncDispose]: () => containerd.kill() }
      await containerd.ctr(
        'images',
        'import',
        '--snapshotter=native',
        '--platform',
        `linux/${hostPlatform().architecture}`,
        file,
      )
      for (const image of [secret, open, own]) assert.deepEqual(await wrongBlobs(containerd, image), [])
      assert.ok((await containerd.ctr('images', 'ls', `name==${names.secret}`)).includes(index.root.digest))
      using cri = openCri(containerd.socket)
      await eventually(async () => {
        const listed = (await cri.images()).flatMap(({ repoTags, repoDigests }) => [
          ...repoTags,
          ...repoDigests,
        ])
        return [names.secret, names.own, names.open, `${madeUp}/team/open@${open.root.digest}`].every(
          (name) => listed.includes(name),
        )
      }, waiting)
    }
    const { stdout } = await runOrFail('skopeo', ['inspect', '--raw', `docker-archive:${file}:${names.own}`])
    assert.equal(JSON.parse(stdout).config.digest, own.config.digest)
  })

  it('writes the same bytes through the plugin, from a list', async () => {
    const { bin, configFile } = lab.node(1).starling
    const kubectl = await fakeKubectl(
      join(dir, 'bin'),
      `${process.execPath} ${bin} "$@" --config ${configFile}`,
    )
    await kubectl.setPods(['a'])
    const copy = join(dir, 'copy.tar')
    const list = join(dir, 'my images.txt')
    await writeFile(list, `${names.open}@${open.root.digest}\r\n${names.own}\r\n`)
    const { code, stderr } = await kubectl.plugin('export', names.secret, '-f', list, '-o', copy)
    assert.equal(code, 0, stderr)
    assert.ok((await readFile(copy)).equals(await readFile(file)))
  })

  it('writes an archive without indexes, which loads as in kind', async () => {
    const { code, stderr } = await exportTo(`${names.secret}@${index.root.digest}`, '--without-index')
    assert.equal(code, 0, stderr)
    for (const [at, release] of (await containerdReleases()).entries()) {
      const containerd = await startContainerd({ dir: join(dir, `kind${at}`), release, cri: {} })
      await using _stop = { [Symbol.asyncDispose]: () => containerd.kill() }
      await containerd.ctr('images', 'import', '--all-platforms', '--digests', '--snapshotter=native', file)
      assert.deepEqual(await wrongBlobs(containerd, secret), [])
      using cri = openCri(containerd.socket)
      await eventually(async () => {
        const [image] = await cri.images()
        return (
          image?.repoTags.includes(names.secret) &&
          image.repoDigests.some((name) => name.endsWith(index.root.digest))
        )
      }, waiting)
    }
  })

  it('counts neither the exports nor a test with starling pull as pulled data', async () => {
    const { starling } = lab.node(1)
    assert.partialDeepStrictEqual(await run('pull', names.open), { code: 0 })
    for (const metric of ['starling_pulled_bytes_total', 'starling_pulled_total'])
      assert.equal(await starling.metric(metric, 'from="neighbours"'), 0, metric)
    const { recent } = await starling.ops<TransfersView>('transfers')
    assert.deepEqual(new Set(recent.map(({ repository }) => repository)), new Set(['team/open']))
  })

  it('leaves the private image closed to pods', async () => {
    using cri = openCri(lab.node(1).containerd.socket)
    for (const name of [names.secret, `${names.secret}@${index.root.digest}`])
      await assert.rejects(cri.pull(name))
  })

  it('exports another platform, and starling import reads the archive', async () => {
    assert.partialDeepStrictEqual(await exportTo(names.foreign, '--platform', 'linux/s390x'), { code: 0 })
    const [{ images }] = JSON.parse((await run('import', file, '--output', 'json')).stdout)
    assert.deepEqual(images, [{ name: names.foreign, digest: foreign.root.digest }])
  })

  it('exports its own images while the node is stopped', async () => {
    await lab.node(1).starling.stop()
    assert.partialDeepStrictEqual(await exportTo(names.own), { code: 0 })
    await lab.node(1).starling.start()
  })

  it('keeps the previous file after invalid usage, or if an image is unknown, incomplete or corrupt', async () => {
    const previous = await readFile(file)
    const { digest, size } = own.layers.at(-1) ?? assert.fail()
    await writeFile(
      join(lab.node(1).containerd.contentPath, 'blobs', 'sha256', digestHex(digest)),
      Buffer.alloc(size),
    )
    await waitHolders(lab.node(1).starling, names.secret, [lab.node(0).starling.name])
    for (const [code, named, ...args] of [
      [2, 'kubectl starling export'],
      [2, 'absent', names.own, '--output', join(dir, 'absent', 'a.tar')],
      [1, `${madeUp}/unknown:1`, names.open, `${madeUp}/unknown:1`],
      [1, 'linux/s390x', `${names.secret}@${index.root.digest}`, '--platform=linux/s390x'],
      [1, digest, names.own],
    ] as const) {
      const result = await exportTo(...args)
      assert.deepEqual([result.code, result.stderr.includes(named)], [code, true], result.stderr)
    }
    assert.deepEqual(await readdir(join(dir, 'out')), ['my images.tar'])
    assert.ok(previous.equals(await readFile(file)))
  })
})
