import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/core/activity-view.ts'
import type { DrainView, StatusView } from '../../lib/core/ops-view.ts'
import type { ProblemCode } from '../../lib/core/problems.ts'
import { openTerminal } from '../cli/on-terminal.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { pluginFile } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import type { PlatformImage } from '../support/oci-image.ts'
import { problemText } from '../support/problems.ts'
import { startOwned } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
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
  let current: PlatformImage

  const problem = async ({ starling }: LabNode, code: ProblemCode) =>
    problemText(await starling.ops<StatusView>('status'), code)
  const listings = (kind: 'images' | 'content') =>
    Promise.all(lab.nodes.map(({ containerd }) => containerd.ctr(kind, 'ls', '-q')))
  const stores = async () => [await listings('images'), await listings('content')]

  before(async () => {
    ;({ dir, lab, kubectl, archive, succeed, pinnedOn, setRunning, wipe } = await startImportLab(undo))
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

  it('restores the copy of a wiped node, and fails drain-check for the other holder until then', async () => {
    const last = lab.node(1)
    const verdict = async () =>
      (await lab.node(0).starling.ops<DrainView>(`drain-check/${nameOf(last)}`)).code
    await wipe(lab.node(2))
    await eventually(() => problem(last, 'IMPORT_LAST_COPY').then(Boolean), waiting)
    assert.equal(await verdict(), 'something-lost')
    await setRunning(lab.node(2), true)
    await eventually(async () => (await pinnedOn(current)).length === 2, waiting)
  })

  it('changes nothing after a truncated archive, a registry that is not mirrored, a foreign platform or a full disk', async () => {
    const before = await stores()
    const { file: cut } = await archive('cut')
    await truncate(cut, 1_000_000)
    const { file: large } = await archive('large', name, { layers: [{ sizeBytes: 34_000_000 }] })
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
