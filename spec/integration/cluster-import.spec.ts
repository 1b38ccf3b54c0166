import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdir, readdir, readFile, truncate } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/core/ops-view.ts'
import type { ProblemCode } from '../../lib/core/problems.ts'
import { openTerminal } from '../cli/on-terminal.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { fakeKubectl, pluginFile } from '../support/fake-kubectl.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage, type ImageSpec, type PlatformImage } from '../support/oci-image.ts'
import { problemText } from '../support/problems.ts'
import { runOrFail, startOwned } from '../support/processes.ts'
import { starlingBin } from '../support/starling-program.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { drop } from './airgap-lab.ts'
import {
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  wrongBlobs,
} from './containerd-lab.ts'

const name = `${registry}/team/app:dev`
const waiting = { timeoutMs: 40_000 }

describe('kubectl starling import and remove, with a registry that requires credentials', {
  skip: skipLab,
}, () => {
  const undo = new AsyncDisposableStack()
  let dir: string
  let lab: Lab
  let kubectl: Awaited<ReturnType<typeof fakeKubectl>>
  let base: PlatformImage
  let current: PlatformImage

  const nameOf = ({ starling }: LabNode) => starling.name
  const problem = async ({ starling }: LabNode, code: ProblemCode) =>
    problemText(await starling.ops<StatusView>('status'), code)
  const listings = (kind: 'images' | 'content') =>
    Promise.all(lab.nodes.map(({ containerd }) => containerd.ctr(kind, 'ls', '-q')))
  const stores = async () => [await listings('images'), await listings('content')]

  async function archive(seed: string, as = name, more: Partial<ImageSpec> = {}) {
    const image = await buildImage({ seed, base, layers: [{ sizeBytes: 2_000_000 }], ...more })
    const file = join(dir, `${seed}'s archive.tar`)
    await writeOciArchive(file, [{ name: as, image }])
    return { file, image }
  }

  async function succeed(...args: string[]) {
    const { code, stdout, stderr } = await kubectl.plugin(...args, '-o', 'json')
    assert.equal(code, 0, stderr)
    return { ...JSON.parse(stdout), stderr }
  }

  async function pull({ containerd }: LabNode, reference = name): Promise<string> {
    using cri = openCri(containerd.socket)
    return await cri.pull(reference)
  }

  /** The nodes on which the kubelet would see the image as pinned. */
  async function pinnedOn({ config }: PlatformImage): Promise<string[]> {
    const nodes = []
    for (const node of lab.nodes) {
      using cri = openCri(node.containerd.socket)
      if ((await cri.images()).some(({ id, pinned }) => pinned && id === config.digest))
        nodes.push(nameOf(node))
    }
    return nodes
  }

  before(async () => {
    dir = undo.use(await tempFolder('import')).path
    const smallDisk = join(dir, 'disk')
    await mkdir(smallDisk)
    await runOrFail('mount', ['-t', 'tmpfs', '-o', 'size=40m', 'none', smallDisk])
    undo.defer(async () => void (await runOrFail('umount', ['--lazy', smallDisk])))
    lab = undo.use(
      await startLab({
        cri: true,
        registryKind: 'token',
        diskOf: (index) => (index === 2 ? smallDisk : undefined),
        configure: (config) => ({ ...config, private: 'credentials' }),
      }),
    )
    const configs = lab.nodes.map(({ starling }) => `${starling.name}) config=${starling.configFile} ;;`)
    // As in a pod, the command outlives kubectl.
    const starling = `case $pod in ${configs.join(' ')} esac; command=$2; shift 2
      ${process.execPath} ${starlingBin} plugin $command --config $config "$@"`
    kubectl = await fakeKubectl(join(dir, 'bin'), starling)
    await kubectl.setPods(lab.nodes.map(nameOf))
    base = await buildImage({ seed: 'base', layers: [{ sizeBytes: 100_000 }] })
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
    current = image
  })

  it('names a node that returns with the old build, and repairs it only from the new one', async () => {
    const [away, ...others] = lab.nodes as [LabNode, LabNode, LabNode]
    await away.starling.stop()
    await kubectl.setPods(others.map(nameOf), [nameOf(away)])
    const { file, image } = await archive('second')
    assert.deepEqual((await succeed('import', file)).missed, [nameOf(away)])
    await away.starling.start()
    await kubectl.setPods(lab.nodes.map(nameOf))
    const message = await eventually(
      async () => (await problem(others[0], 'IMPORT_OUTDATED')) || undefined,
      waiting,
    )
    assert.ok(message.startsWith(nameOf(away)), message)
    const dispute = await eventually(
      async () => (await problem(others[0], 'TAG_DISPUTED')) || undefined,
      waiting,
    )
    for (const node of lab.nodes) assert.equal(dispute.split(nameOf(node)).length, 2, dispute)
    assert.equal((await kubectl.plugin('import', '--repair', name, '--node', nameOf(away))).code, 2)
    await succeed(...message.replace(/.*kubectl starling /, '').split(' '))
    assert.equal(await pull(away), image.config.digest)
    assert.deepEqual([await pinnedOn(current), await pinnedOn(image)], [[], others.map(nameOf)])
    for (const node of lab.nodes) assert.equal(await problem(node, 'IMPORT_OUTDATED'), '')
    current = image
  })

  it('changes nothing after a truncated archive, a registry that is not mirrored or a full disk', async () => {
    const before = await stores()
    const { file: cut } = await archive('cut')
    await truncate(cut, 1_000_000)
    const { file: large } = await archive('large', name, { layers: [{ sizeBytes: 42_000_000 }] })
    for (const [code, cause, ...args] of [
      [1, /truncated/, (await archive('good')).file, cut],
      [2, /other\.test/, (await archive('other', 'other.test/app:1')).file],
      [1, /disk/, large, '--copies=all'],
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

  it('warns about latest and about a platform that no node has, which leaves the current build in place', async () => {
    const foreign = await archive('foreign', name, { platform: { os: 'linux', architecture: 's390x' } })
    const latest = await archive('latest', `${registry}/team/other:latest`)
    const { stderr } = await succeed('import', foreign.file, latest.file)
    for (const cause of [/linux\/s390x/, /shareLatest/]) assert.match(stderr, cause)
    for (const node of lab.nodes) assert.equal(await pull(node), current.config.digest)
    assert.equal((await pinnedOn(current)).length, 2)
  })

  it('removes nothing with --dry-run, or without a confirmation', async () => {
    const before = await listings('images')
    assert.deepEqual((await succeed('remove', name, '--dry-run')).images[0].nodes, lab.nodes.map(nameOf))
    assert.equal((await kubectl.plugin('remove', name)).code, 1)
    assert.deepEqual(await listings('images'), before)
  })

  it('removes every build and its grant, keeps the layers of other images, and names an archive', async () => {
    const { starling, containerd, pullSecret } = lab.node(0)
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
