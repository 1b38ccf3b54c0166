// Images that come from archives, and the commands that the installer runs in pods.

import assert from 'node:assert/strict'
import { copyFile, mkdir, readFile, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { type Digest, digestHex } from '../../lib/base/core/digest.ts'
import { fakeKubectl } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildIndex, hostPlatform, type TestImage } from '../support/oci-image.ts'
import { replaceModule } from '../support/replace-module.ts'
import { starlingBin } from '../support/starling-program.ts'
import { runInProcess } from '../tools/guards/scene.ts'
import { createCluster } from './harness/cluster.ts'
import { becomes, changes, reloadsOn } from './harness/features.ts'
import type { TestNode } from './harness/node.ts'
import { credentials } from './harness/registry.ts'

const cluster = await createCluster()
const { registry } = cluster
const defaultConfigFile = join(cluster.dir, 'config.yaml')
await replaceModule('lib/tools/cli/context.ts', (real) => ({ ...real, defaultConfigFile }))
process.env.STARLING_IMPORTS_DIR = join(cluster.dir, 'config-map')
const a = await cluster.start('a')
const b = await cluster.start('b')
const reloads = reloadsOn(cluster)

let archives = 0

async function archiveOf(name: string, image: TestImage): Promise<string> {
  const file = join(cluster.dir, `${++archives}.tar`)
  await writeOciArchive(file, [{ name, image }])
  return file
}

/** An image that the registry refuses, and its archive. */
async function privateArchive() {
  const image = await registry.push('private/*:1')
  return { image, file: await archiveOf(image.name, image) }
}

changes('starling import', 'pins an image, and shares it', async () => {
  const { image, file } = await privateArchive()
  assert.equal(await b.pull(image), 'failed')
  await a.run('import', file)
  await cluster.announced(a, image)
  assert.deepEqual([a.hasPinned(image), await b.pull(image)], [true, 'peers'])
})

/** An archive of an index, whose builds are for this machine and for s390x. */
async function indexArchive() {
  const parts = await Array.fromAsync(
    [hostPlatform(), { os: 'linux', architecture: 's390x' }],
    async (platform) => ({
      platform,
      image: await registry.push(undefined, { platform }),
    }),
  )
  const [name, index] = [`${registry.host}/platforms:${archives}`, await buildIndex(parts)]
  return { name, index, builds: parts.map(({ image }) => image), file: await archiveOf(name, index) }
}

it('starling import --platform skips the other platforms', async () => {
  const { file, builds } = await indexArchive()
  const heldAfter = async (...flags: string[]) => {
    await a.run('import', file, ...flags)
    a.containerd.store.collect()
    return builds.map((build) => a.holds(build))
  }
  assert.deepEqual(await heldAfter('--platform=linux/s390x'), [false, true])
  assert.deepEqual(await heldAfter(), [true, true])
})

it('starling import --name names an unnamed image', async () => {
  const image = await registry.push()
  const file = await archiveOf('', image)
  const digestOfName = () => a.containerd.store.in('k8s.io').images.get(image.name)?.target?.digest
  await a.cli('import', file)
  assert.equal(digestOfName(), undefined)
  await a.run('import', file, `--name=${image.name}`)
  assert.equal(digestOfName(), image.root.digest)
})

/** Runs `starling export` on node b. Returns whether the archive has each of the blobs. */
async function exported(blobs: readonly Digest[], ...args: readonly string[]): Promise<boolean[]> {
  const file = join(cluster.dir, `${++archives}.tar`)
  await b.run('export', `--output=${file}`, ...args)
  const archive = await readFile(file)
  return blobs.map((digest) => archive.includes(`blobs/sha256/${digestHex(digest)}`))
}

it('starling export --platform selects the build, and --without-index omits the index', async () => {
  const { name, file, index, builds } = await indexArchive()
  await a.run('import', file)
  const blobs = [index.root.digest, ...builds.map(({ layer }) => layer)]
  await becomes(() => [name, ...blobs].every((query) => b.view.where(query).holders.length > 0), true)
  assert.deepEqual(await exported(blobs, name), [true, true, false])
  assert.deepEqual(await exported(blobs, name, '--platform=linux/s390x'), [true, false, true])
  assert.deepEqual(await exported(blobs, name, '--without-index'), [false, true, false])
})

it('starling export --filename reads the images, and fails for a missing one, except with --skip-missing', async () => {
  const [image, list] = [await cluster.seed(a), b.at('images.txt')]
  await writeFile(list, `${image.name}\n${registry.host}/missing:1\n`)
  assert.equal((await b.cli('export', `--filename=${list}`, `--output=${b.at('failed.tar')}`)).code, 1)
  assert.deepEqual(await exported([image.layer], `--filename=${list}`, '--skip-missing'), [true])
})

changes('starling remove', 'deletes an image from its node and from the catalog', async () => {
  const image = await cluster.seed(a)
  await a.run('remove', image.name)
  await becomes(() => [a.holds(image), b.view.where(image.name).holders], [false, []])
})

changes(
  'starling images',
  'with --fix-labels adds the source labels that an image of ctr lacks',
  async () => {
    const image = await cluster.seed(a)
    const { contents, images } = a.containerd.store.in('k8s.io')
    const labelsOf = () => Object.keys(contents.get(image.layer)?.labels ?? {})
    const pulled = labelsOf()
    contents.set(image.layer, { digest: image.layer, size: image.layers[0]?.size ?? 0, labels: {} })
    Object.assign(images.get(image.name) ?? {}, { labels: {} })
    await a.run('images')
    assert.deepEqual(labelsOf(), [])
    await a.run('images', '--fix-labels')
    assert.deepEqual(labelsOf(), pulled)
  },
)

reloads('public.imports', 'lets any pod pull an import', {
  with: { private: 'credentials' },
  cases: [
    [false, 'failed'],
    [true, 'peers'],
  ],
  async observe() {
    const { image, file } = await privateArchive()
    await a.run('import', file)
    await cluster.announced(a, image)
    return b.pull(image)
  },
})

it('a reload of private announces the grants of earlier imports', async (t) => {
  t.after(() => cluster.reload({}))
  const { image, file } = await privateArchive()
  await a.run('import', file)
  await cluster.announced(a, image)
  // A response of the registry would make the holder announce the grant too.
  using _ = cluster.outage()
  await cluster.reload({ private: 'credentials', 'public.imports': true })
  await becomes(() => b.pull(image), 'peers')
})

/** Replaces the labels of Starling's import with the annotation that `ctr images import` leaves. */
async function importAsCtr(name: string, image: TestImage, labels = {}): Promise<void> {
  await a.run('import', await archiveOf('registry.test/scratch:1', image))
  const { store } = a.containerd
  const namespace = store.in('k8s.io')
  const target = namespace.images.get('registry.test/scratch:1')?.target ?? assert.fail()
  store.putImage(namespace, {
    name,
    labels,
    target: { ...target, annotations: { 'io.containerd.image.name': name } },
  })
  await becomes(() => b.view.where(`${name}@${image.root.digest}`).holders.length > 0, true)
}

it("only Starling's import outranks the registry, but any import is public in a private repository", async (t) => {
  t.after(() => cluster.reload({}))
  await cluster.reload({ private: 'credentials', resolveTags: 'current' })
  const [closed, patched] = [await registry.push('private/*:1'), await registry.push()]
  const reasonOf = async (name: string) =>
    (await a.view.listImages({ search: name })).items[0]?.withoutRegistry?.reason
  await a.pull(closed, credentials)
  await becomes(() => reasonOf(closed.name), 'private')

  const [open, hotfix] = [await registry.push(), await registry.push()]
  await importAsCtr(open.name, hotfix)
  await becomes(() => b.view.where(open.name).digest, hotfix.root.digest)
  assert.equal(await b.containerd.pull(open.name), open.config.digest)
  await a.run('import', await archiveOf(open.name, hotfix))
  await becomes(() => b.containerd.pull(open.name), hotfix.config.digest)

  const name = closed.name.replace(/:1$/, ':patched')
  await importAsCtr(name, patched)
  using _ = cluster.outage()
  await becomes(() => b.containerd.pull(name), patched.config.digest)
  await assert.rejects(b.containerd.pull(closed.name))
})

it('starling import refuses another build of a tag from a tarball of K3s', async () => {
  const [bundled, newer] = [await registry.push(), await registry.push()]
  await importAsCtr(bundled.name, bundled, { 'io.cattle.k3s.pinned': 'pinned' })
  assert.notEqual((await a.cli('import', await archiveOf(bundled.name, newer))).code, 0)
  assert.equal(a.containerd.store.in('k8s.io').images.get(bundled.name)?.target?.digest, bundled.root.digest)
  await a.run('import', await archiveOf(bundled.name, bundled))
})

it("starling spread pulls one node's import, which keeps its precedence", async (t) => {
  t.after(() => cluster.reload({}))
  await cluster.reload({ resolveTags: 'current' })
  const [open, hotfix] = [await registry.push(), await registry.push()]
  await a.run('import', await archiveOf(open.name, hotfix))
  await becomes(async () => (await b.view.explain(open.name)).digest, hotfix.root.digest)
  assert.match(
    await a.run('spread', open.name, `--authority=${join(cluster.dir, 'trust/ca')}`),
    /used the imported build/,
  )
  assert.deepEqual([b.holds(hotfix), b.holds(open)], [true, false])
  assert.equal(await b.containerd.pull(open.name), hotfix.config.digest)
})

/** Moves an archive into a directory of node a, and waits until the node has imported it. */
async function importThrough(dir: string, name: string, image: TestImage): Promise<void> {
  await mkdir(dir, { recursive: true })
  await rename(await archiveOf(name, image), join(dir, `${archives}.tar`))
  await becomes(() => a.view.status().imports?.files.some(({ images }) => images.includes(name)), true)
}

reloads('images.dir', 'selects the directory whose archives are imported', {
  cases: [
    ['archives', 'archives'],
    [undefined, 'data/images'],
  ],
  async observe() {
    const images = { archives: await registry.push(), 'data/images': await registry.push() }
    for (const [dir, image] of Object.entries(images)) {
      await mkdir(a.at(dir), { recursive: true })
      await rename(await archiveOf(image.name, image), a.at(dir, `${archives}.tar`))
    }
    const imported = () => Object.entries(images).flatMap(([dir, image]) => (a.hasPinned(image) ? dir : []))
    await becomes(() => imported().length > 0, true)
    return imported().join()
  },
})

reloads('images.platform', 'selects the platforms that are imported', {
  cases: [
    [`linux/${hostPlatform().architecture}`, [true, false]],
    ['all', [true, true]],
  ],
  async observe() {
    const platforms = [hostPlatform(), { os: 'linux', architecture: 's390x' }]
    const parts = await Array.fromAsync(platforms, async (platform) => ({
      platform,
      image: await registry.push(undefined, { platform }),
    }))
    await importThrough(a.at('data/images'), `${registry.host}/index:${archives}`, await buildIndex(parts))
    a.containerd.store.collect()
    return parts.map(({ image }) => a.holds(image))
  },
})

changes('kubectl starling import', 'pins copies on several nodes, and defines the tag', async (t) => {
  const step = `command=$2; shift 2; ${process.execPath} ${starlingBin} plugin $command --config ${cluster.dir}/$pod/config.yaml "$@"`
  const kubectl = await fakeKubectl(cluster.dir, step)
  await kubectl.setPods(['a', 'b'])
  const image = await registry.push()
  const file = await archiveOf(image.name, image)
  await registry.push(`${image.repository}:1`)
  t.after(() => cluster.reload({}))
  await cluster.reload({ resolveTags: 'current' })
  const { code, stderr } = await kubectl.plugin('import', file, '--copies=2')
  assert.equal(code, 0, stderr)
  assert.deepEqual([a.hasPinned(image), b.hasPinned(image)], [true, true])
  assert.match(await b.run('imports', '--output=json'), /"state": ?"complete"/)
  assert.equal(await b.containerd.pull(image.name), image.config.digest)
})

/** Runs a step of the installer in a node's pod, and returns its output. */
async function runStep(node: TestNode, ...args: readonly string[]): Promise<string> {
  const { main } = await import('../../lib/tools/cli/installer/main.ts')
  await copyFile(node.configFile, defaultConfigFile)
  const { code, output } = await runInProcess(main, ['installer', ...args])
  assert.equal(code, 0, output)
  return output
}

const has = ({ containerd }: TestNode, digest: string) => containerd.store.in('k8s.io').contents.has(digest)

changes('starling installer add-test-image', 'stores an image that only this node has', async () => {
  const digest = await runStep(a, 'add-test-image')
  assert.deepEqual([has(a, digest), has(b, digest)], [true, false])
})

changes(
  'starling installer pull-test-image',
  'makes containerd pull that image from the peer, and removes it',
  async () => {
    const digest = await runStep(a, 'add-test-image')
    assert.deepEqual(JSON.parse(await runStep(b, 'pull-test-image', digest)), { outcome: 'pulled' })
    assert.equal(has(b, digest), false)
    assert.doesNotMatch(await b.run('explain', '--last=1000'), /install-check/)
  },
)

changes('starling installer remove-test-image', 'deletes that image', async () => {
  const digest = await runStep(a, 'add-test-image')
  await runStep(a, 'remove-test-image')
  assert.equal(has(a, digest), false)
})

changes(
  'starling installer repair-step',
  'restores a discarded layer through the pull of a carrier',
  async (t) => {
    const step = async (action: string, request: object) =>
      JSON.parse(await runStep(a, 'repair-step', action, JSON.stringify(request)))
    a.containerd.discardsLayers = true
    t.after(() => Object.assign(a.containerd, { discardsLayers: false }) && cluster.reload({}))
    const image = await registry.push()
    await a.pull(image)
    await cluster.reload({ retainLayers: true })
    assert.equal(a.holds(image), false)
    const { carrier } = await step('repair-start', { id: 'a1', image: { name: image.name }, restored: [] })
    await a.containerd.pull(`${registry.host}/${image.repository}@${carrier}`)
    await becomes(async () => (await step('repair-wait', { id: 'a1', phase: 'carrier' })).phase, 'done')
    await step('repair-end', { id: 'a1' })
    a.containerd.store.collect()
    assert.deepEqual([a.holds(image), has(a, carrier)], [true, false])
  },
)

changes(
  'starling installer withdraw',
  "removes a stopped agent's mirror entry, unless the operator manages the files",
  async () => {
    await b.stop()
    for (const manageHosts of [false, true]) {
      await b.write({ manageHosts })
      await runStep(b, 'withdraw')
      assert.equal(await b.usesMirror(), !manageHosts)
    }
  },
)
