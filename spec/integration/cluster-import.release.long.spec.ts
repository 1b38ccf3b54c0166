import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { DrainView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { ProblemCode } from '../../lib/base/core/problems.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { pluginFile } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { problemText } from '../support/problems.ts'
import { startOwned } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { openTerminal } from '../tools/cli/on-terminal.ts'
import { drop } from './airgap-lab.ts'
import { type Lab, type LabNode, registry, skipLab, waitHolders, wrongBlobs } from './containerd-lab.ts'
import { type ImportLab, listImports, localId, name, nameOf, pull, startImportLab } from './import-lab.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 250 }

describe('kubectl starling import and remove, with a registry that requires credentials', {
  skip: skipLab,
}, () => {
  const undo = new AsyncDisposableStack()
  let dir: string
  let lab: Lab
  let kubectl: ImportLab['kubectl']
  let archive: ImportLab['archive']
  let succeed: ImportLab['succeed']
  let pinnedOn: ImportLab['pinnedOn']
  let setRunning: ImportLab['setRunning']
  let wipe: ImportLab['wipe']
  let fill: ImportLab['fill']
  let current: PlatformImage

  const problem = async ({ starling }: LabNode, code: ProblemCode) =>
    problemText(await starling.ops<StatusView>('status'), code)
  const listings = (kind: 'images' | 'content') =>
    Promise.all(lab.nodes.map(({ containerd }) => containerd.ctr(kind, 'ls', '-q')))
  const stores = async () => [await listings('images'), await listings('content')]

  before(async () => {
    ;({ dir, lab, kubectl, archive, succeed, pinnedOn, setRunning, wipe, fill } = await startImportLab(undo))
  })
  after(() => undo.disposeAsync())

  it('pins two complete copies, which stay pinned and public after pods have pulled them again', async () => {
    const { file, image } = await archive('first')
    const { images } = await succeed('import', file)
    const holders = lab.nodes.filter((node) => images[0].nodes.includes(nameOf(node)))
    assert.deepEqual([images[0].name, images[0].digest, holders.length], [name, image.root.digest, 2])
    for (const { containerd } of holders) assert.deepEqual(await wrongBlobs(containerd, image), [])
    for (const node of new Set([...holders, ...lab.nodes]))
      assert.equal(await pull(node), image.config.digest)
    assert.deepEqual(await pinnedOn(image), holders.map(nameOf))
    assert.partialDeepStrictEqual(await listImports(lab.node(2)), [
      { ...images[0], copies: 2, wantedCopies: 2 },
    ])
    assert.equal((await lab.node(0).starling.ops<ClusterHealthView>('cluster')).traffic.savedBytes, 0)
    current = image
  })

  it('updates a node that returns with the old build, without a command', async () => {
    const [away, ...others] = lab.nodes as [LabNode, LabNode, LabNode]
    await setRunning(away, false)
    const { file, image } = await archive('second')
    assert.deepEqual((await succeed('import', file)).missed, [nameOf(away)])
    await setRunning(away, true)
    for (const node of others) assert.equal(await pull(node), image.config.digest)
    await eventually(async () => (await pinnedOn(current)).length === 0, waiting)
    assert.deepEqual([await localId(away), await pinnedOn(image)], [image.config.digest, others.map(nameOf)])
    for (const node of lab.nodes) assert.equal(await problem(node, 'IMPORT_OUTDATED'), '')
    current = image
  })

  it('restores the copy of a wiped node without waiting for an absent one, and fails drain-check for the other holder until then', async () => {
    const last = lab.node(1)
    const verdict = async () => (await last.starling.ops<DrainView>(`drain-check/${nameOf(last)}`)).code
    await setRunning(lab.node(0), false)
    await wipe(lab.node(2))
    await eventually(() => problem(last, 'IMPORT_LAST_COPY').then(Boolean), waiting)
    assert.equal(await verdict(), 'something-lost')
    await setRunning(lab.node(2), true)
    await eventually(async () => (await pinnedOn(current)).length === 2, waiting)
    await setRunning(lab.node(0), true)
    await eventually(async () => (await listImports(lab.node(0)))[0]?.copies === 2, waiting)
  })

  it('changes nothing after a truncated archive, a registry that is not mirrored, a foreign platform or a full disk', async () => {
    const before = await stores()
    const { file: cut } = await archive('cut')
    await truncate(cut, 1_000_000)
    const { file: large } = await archive('large', name, { layers: [{ sizeBytes: 37_000_000 }] })
    const foreign = await archive('foreign', name, { platform: { os: 'linux', architecture: 's390x' } })
    for (const [code, cause, ...args] of [
      [1, /truncated/, (await archive('good')).file, cut],
      [2, /other\.test/, (await archive('other', 'other.test/app:1')).file],
      [1, /disk/, large, '--copies=all'],
      [1, /disk/, large, '--node', nameOf(lab.node(2))],
      [2, /linux\/s390x/, foreign.file],
    ] as const) {
      const outcome = await kubectl.plugin('import', ...args)
      assert.equal(outcome.code, code, outcome.stderr)
      assert.match(outcome.stderr, cause)
      assert.deepEqual(await stores(), before)
    }
  })

  it('changes nothing after Ctrl-C, with and without the plugin', async () => {
    const before = await stores()
    const bytes = await readFile((await archive('interrupted')).file)
    const { containerd, starling } = lab.node(0)
    const ingests = async () => (await readdir(join(containerd.contentPath, 'ingest'))).length
    for (const [program, ...args] of [
      [pluginFile, 'import'],
      [process.execPath, starlingBin, 'import', '--config', starling.configFile],
    ] as const) {
      const child = startOwned(program, [...args, '-'], {
        env: kubectl.env,
        stdio: ['pipe', 'ignore', 'ignore'],
      })
      await new Promise((resolve) => child.stdin?.write(bytes.subarray(0, 1_500_000), resolve))
      await eventually(async () => (await ingests()) > 0, waiting)
      child.kill('SIGINT')
      assert.notEqual((await once(child, 'exit'))[0], 0)
      assert.deepEqual([await stores(), await ingests()], [before, 0])
    }
  })

  it('serves latest without access to the ConfigMap, and removes all tags of a repository from a returning node', async () => {
    const repository = `${registry}/team/other`
    const [latest, tagged] = [
      await archive('latest', `${repository}:latest`),
      await archive('tag', `${repository}:1`),
    ]
    await writeFile(join(dir, 'bin', 'forbidden'), '')
    assert.match((await succeed('import', latest.file, tagged.file)).stderr, /starling-imports/)
    await rm(join(dir, 'bin', 'forbidden'))
    for (const node of lab.nodes) {
      assert.equal(await pull(node, `${repository}:latest`), latest.image.config.digest)
      assert.equal(await pull(node), current.config.digest)
    }
    await succeed('import', '--repair', repository, '--copies=all')
    assert.deepEqual(await pinnedOn(latest.image), lab.nodes.map(nameOf))
    await setRunning(lab.node(1), false)
    const { stdout } = await kubectl.plugin('remove', repository, '--all-tags', '--yes', '-o', 'json')
    assert.equal(JSON.parse(stdout).images.length, 2)
    await setRunning(lab.node(1), true)
    await eventually(async () => !String(await listings('images')).includes(repository), waiting)
  })

  it('needs space for the base of a bundle only once', async () => {
    const base = await buildImage({ seed: 'large base', layers: [{ sizeBytes: 5_000_000 }] })
    const bundle = await Array.fromAsync([1, 2, 3, 4, 5, 6, 7, 8], async (tag) => ({
      name: `${registry}/team/bundle:${tag}`,
      image: await buildImage({ seed: `part ${tag}`, base, layers: [{ sizeBytes: 10_000 }] }),
    }))
    await writeOciArchive(join(dir, 'bundle.tar'), bundle)
    await succeed('import', join(dir, 'bundle.tar'), '--copies=all')
    await succeed('remove', `${registry}/team/bundle`, '--all-tags', '--yes')
    assert.doesNotMatch(String(await listings('images')), /bundle/)
  })

  it('updates a tag on a node above the disk limit, and fails while a full node keeps the old build', async () => {
    const [tight, tag] = [lab.node(2), `${registry}/team/tight:1`]
    const build = (seed: string, sizeBytes: number) => archive(seed, tag, { layers: [{ sizeBytes }] })
    await succeed('import', (await build('tight 1', 30_000)).file, '--copies=1')
    await pull(tight, tag)
    {
      await using _ = await fill(tight, 0.9)
      const small = await build('tight 2', 30_000)
      await succeed('import', small.file)
      assert.equal(await localId(tight, tag), small.image.config.digest)
      assert.equal((await kubectl.plugin('import', (await build('tight 3', 5_000_000)).file)).code, 1)
      assert.ok(await problem(tight, 'IMPORT_OUTDATED'))
      assert.equal((await tight.starling.ops<ClusterHealthView>('cluster')).health, 'error')
      const listed = (await listImports(lab.node(0))).find((one) => one.name === tag)
      assert.partialDeepStrictEqual(listed, { state: 'outdated', outdated: [nameOf(tight)] })
    }
    await succeed('remove', tag, '--yes')
  })

  it('leaves an image that another tool has pinned, and can end an import without deleting its image', async () => {
    const [pause, kept] = [`${registry}/team/pause:1`, `${registry}/team/ended:1`]
    const small = { layers: [{ sizeBytes: 1000 }] }
    const [original, imported] = [
      await archive('pause', pause, small),
      await archive('other pause', pause, small),
    ]
    const ended = await archive('ended', kept, small)
    // The import repeats the build of one node, and replaces that of another.
    for (const [index, { image }] of [imported, original].entries()) {
      const { containerd } = lab.node(index)
      await lab.import(index, pause, image)
      await eventually(
        async () => (await containerd.ctr('images', 'ls', '-q')).includes(image.config.digest),
        waiting,
      )
      for (const one of [pause, image.config.digest])
        await containerd.ctr('images', 'label', one, 'io.cri-containerd.pinned=pinned')
    }
    await succeed('import', imported.file, ended.file, '--copies=all')
    assert.deepEqual(
      (await succeed('remove', pause, '--yes')).images[0].kept,
      lab.nodes.slice(0, 2).map(nameOf),
    )
    await succeed('remove', kept, '--keep-image')
    assert.deepEqual(await Promise.all(lab.nodes.map((node) => localId(node, pause))), [
      imported.image.config.digest,
      original.image.config.digest,
      undefined,
    ])
    assert.deepEqual(
      [await pinnedOn(imported.image), await pinnedOn(ended.image)],
      [[nameOf(lab.node(0))], []],
    )
    for (const node of lab.nodes) {
      assert.equal(await localId(node, kept), ended.image.config.digest)
      assert.doesNotMatch(
        await node.containerd.ctr('images', 'ls'),
        /team\/(?:pause|ended).*starling\.io\/(?:imported-from|import-record|pinned)/,
      )
    }
    assert.deepEqual(
      (await listImports(lab.node(0))).map((one) => one.name),
      [name],
    )
  })

  it('reports a deleted ConfigMap and a new node with another build, and restores every entry with one command', async () => {
    const [holder, joining] = [lab.node(1), lab.node(2)]
    const configMap = join(dir, 'bin', 'config-map')
    const keys = await readdir(configMap)
    await rm(configMap, { recursive: true })
    await eventually(() => problem(holder, 'IMPORT_UNRECORDED').then(Boolean), waiting)
    await wipe(joining)
    await lab.import(2, name, (await archive('from the registry')).image)
    await setRunning(joining, true)
    await eventually(() => problem(holder, 'IMPORT_OUTDATED').then(Boolean), waiting)
    await succeed('import', '--repair')
    assert.deepEqual([await readdir(configMap), await localId(joining)], [keys, current.config.digest])
    await eventually(async () => (await problem(holder, 'IMPORT_UNRECORDED')) === '', waiting)
    await eventually(async () => (await pinnedOn(current)).length === 2, waiting)
  })

  it('reports an import as lost when its only copy lacks a layer', async () => {
    const [tag, holder] = [`${registry}/team/damaged:1`, lab.node(0)]
    const { file, image } = await archive('damaged', tag)
    await succeed('import', file, '--copies=1', '--node', nameOf(holder))
    await holder.containerd.ctr('content', 'rm', image.layers.at(-1)?.digest ?? '')
    await holder.containerd.collect()
    const stateOn = async (node: LabNode) => (await listImports(node)).find((one) => one.name === tag)?.state
    for (const node of lab.nodes) await eventually(async () => (await stateOn(node)) === 'lost', waiting)
    await succeed('remove', tag, '--yes')
  })

  it('removes nothing with --dry-run, or without a confirmation', async () => {
    const before = await listings('images')
    assert.deepEqual((await succeed('remove', name, '--dry-run')).images[0].nodes, lab.nodes.map(nameOf))
    assert.equal((await kubectl.plugin('remove', name)).code, 1)
    assert.deepEqual(await listings('images'), before)
  })

  it('removes every build and its grant, keeps the layers of other images, and names an archive', async () => {
    const { starling, containerd, pullSecret } = lab.node(0)
    await lab.import(0, `${registry}/team/kept:1`, (await archive('kept')).image)
    await drop(starling, 'app.tar', (path) => writeOciArchive(path, [{ name, image: current }]))
    await eventually(
      async () => (await starling.ops<StatusView>('status')).imports?.files.length === 1,
      waiting,
    )
    const terminal = openTerminal(`${pluginFile} remove ${name}`, kubectl.env)
    terminal.type('y\n')
    assert.match(await terminal.ended, /images\/app\.tar/)
    const [names, blobs] = (await stores()).map(String) as [string, string]
    assert.doesNotMatch(names, /team\/app/)
    assert.deepEqual(
      current.layers.map(({ digest }) => blobs.includes(digest)),
      [true, false],
    )

    await lab.push('team/app:dev', current)
    using cri = openCri(containerd.socket)
    await cri.pull(name, pullSecret)
    await waitHolders(lab.node(1).starling, name, [starling.name])
    for (const reference of [name, `${registry}/team/app@${current.root.digest}`])
      await assert.rejects(pull(lab.node(1), reference))
  })
})
