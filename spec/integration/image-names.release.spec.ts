import assert from 'node:assert/strict'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { restoreFiles } from '../support/recorded-files.ts'
import { recordedCluster, restoreNode, skipRecordedImages } from '../support/recorded-nodes.ts'
import { type LabNode, skipLab, waitHolders } from './containerd-lab.ts'
import { type ImportLab, listImports, nameOf, pull, startImportLab } from './import-lab.ts'
import { run } from './private-nodes.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 250 }
const hosts = [
  '',
  'docker.io/',
  'index.docker.io/',
  'registry-1.docker.io/',
  'Docker.IO/',
  'Index.docker.io/',
  'registry.hub.docker.com/',
  'docker.io:443/',
]
/** Each has its own tag, so that no spelling finds the record of another. */
const names = hosts.flatMap((host, index) => [`${host}team/app:${index}`, `${host}app:${index}`])

/** Lets containerd parse each name, as it does for the kubelet. */
async function criFinds({ containerd }: LabNode, image: PlatformImage | undefined, ...all: string[]) {
  using client = new ContainerdClient(containerd.socket)
  for (const what of all)
    await eventually(async () => (await client.criImage(what))?.id === image?.config.digest, {
      ...waiting,
      what,
    })
}

async function succeedOn({ starling }: LabNode, ...args: string[]): Promise<void> {
  const { code, stderr } = await run(starling, ...args)
  assert.equal(code, 0, stderr)
}

describe('the spellings of Docker Hub', { skip: skipLab }, () => {
  const undo = new AsyncDisposableStack()
  let imports: ImportLab
  let first: LabNode
  let second: LabNode

  before(async () => {
    imports = await startImportLab(undo, { nodes: 2, smallNodes: [], mirrors: ['*'] })
    ;[first, second] = [imports.lab.node(0), imports.lab.node(1)]
  })
  after(() => undo.disposeAsync())

  it('are found by CRI after an import, and after an export of another node', async () => {
    const image = await buildImage({ seed: 'spelled', layers: [{ sizeBytes: 1000 }] })
    const file = join(imports.dir, 'all.tar')
    await writeOciArchive(
      file,
      names.map((name) => ({ name, image })),
    )
    await succeedOn(first, 'import', file)
    await criFinds(first, image, ...names)
    for (const name of names) await waitHolders(second.starling, name, [nameOf(first)])
    const byDigest = `registry-1.docker.io/team/app@${image.root.digest}`
    await succeedOn(second, 'export', ...names, byDigest, '--output', file)
    await second.containerd.ctr('images', 'import', '--snapshotter=native', file)
    await criFinds(second, image, ...names, byDigest)
    await succeedOn(first, 'remove', ...names)
    await criFinds(first, undefined, ...names, byDigest)
  })

  it('are found by CRI after a pre-pull', async () => {
    const name = 'registry-1.docker.io/team/spread:1'
    const { file, image } = await imports.archive('spread', 'docker.io/team/spread:1')
    await succeedOn(first, 'import', file)
    await waitHolders(second.starling, name, [nameOf(first)])
    await succeedOn(
      first,
      'spread',
      name,
      '--max-disk=100',
      '--authority',
      join(imports.lab.cluster.trustDir, 'ca'),
    )
    for (const node of [first, second]) await criFinds(node, image, name)
  })

  it('name one import of the cluster, also one that 0.11.0 has stored', {
    skip: skipRecordedImages,
  }, async () => {
    const [spelled, canonical] = ['registry-1.docker.io/team/db:1', 'docker.io/team/db:1']
    async function importBuild(seed: string, name = spelled) {
      const { file, image } = await imports.archive(seed, name)
      await imports.succeed('import', file, '--copies=all', '--max-disk=100', '--node', nameOf(first))
      return image
    }
    // Both nodes have pinned `old` under the spelled name, and another image under that name with `-left`.
    const old = await buildImage({ seed: 'old', layers: [{ sizeBytes: 500 }] })
    const { nodes, configMap = {} } = recordedCluster('52a11e0d', 'imports')
    for (const [index, recorded] of nodes.entries()) {
      const { starling, containerd } = imports.lab.node(index)
      await imports.wipe(imports.lab.node(index))
      await restoreNode(recorded, { dataDir: join(starling.dir, 'data'), socket: containerd.socket })
    }
    await restoreFiles(join(imports.dir, 'bin', 'config-map'), configMap)
    for (const node of [first, second]) await imports.setRunning(node, true)
    assert.equal(await pull(first, spelled), old.config.digest)
    assert.equal((await imports.pinnedOn(old)).length, 2)

    const next = await importBuild('next')
    for (const node of [first, second]) await criFinds(node, next, spelled, canonical)

    const newest = await importBuild('newest', canonical)
    for (const node of [first, second]) await criFinds(node, newest, spelled, canonical)
    await imports.succeed('remove', spelled, `${spelled}-left`, '--yes')
    for (const node of [first, second])
      await criFinds(node, undefined, spelled, canonical, `${canonical}-left`)
    assert.deepEqual(await listImports(first), [])
    for (const image of [old, next, newest]) assert.deepEqual(await imports.pinnedOn(image), [])
  })
})
