import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { ContainerdClient } from '../../lib/adapters/stores/containerd/client.ts'
import { toStoreImage } from '../../lib/adapters/stores/containerd/listing.ts'
import { createPodWatch } from '../../lib/node/pod-watch.ts'
import { skippedWithoutContainers } from '../support/container-probe.ts'
import { containerdAvailable, containerdVersion, startContainerd } from '../support/containerd.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { runOrFail } from '../support/processes.ts'
import { skipWithout } from '../support/requirements.ts'
import { startScriptedRegistry } from '../support/scripted-registry.ts'
import { starlingBin } from '../support/starling-program.ts'
import { quietPorts } from '../support/store-testing.ts'
import { tempFolder } from '../support/temp-folder.ts'

const { log } = quietPorts()
const [major] = containerdAvailable() === undefined ? await containerdVersion() : [0]

it('reports a missing or changed part of the program until it is restored', async () => {
  await using dir = await tempFolder('parts')
  const write = (name: string, text: string) => writeFile(join(dir.path, name), text)
  const env = { STARLING_PROGRAM_DIR: dir.path, STARLING_PROGRAM_DIGEST: hash('sha256', 'ab') }
  const watch = createPodWatch({ store: { type: 'oci-layout', path: dir.path }, env, log })
  const codes = () => watch.look().then(() => watch.problems().map(({ code }) => code))
  assert.deepEqual(await codes(), ['PROGRAM_MISSING'])
  await Promise.all([write('0', 'a'), write('1', 'b'), write('..data', '')])
  assert.deepEqual(await codes(), [])
  await write('1', 'c')
  assert.deepEqual(await codes(), ['PROGRAM_MISSING'])
  await write('1', 'b')
  await rm(join(dir.path, '0'))
  assert.deepEqual(await codes(), ['PROGRAM_MISSING'])
})

it("pins and restores a pod's images, and releases only its own pins on an upgrade and a cleanup", {
  skip: containerdAvailable() ?? skipWithout('runc', 'containerd-shim-runc-v2', 'ldd', 'sleep') ?? false,
}, async (test) => {
  if (major < 2) return test.skip('CRI reports the names in a specification from containerd 2.0')
  await using undo = new AsyncDisposableStack()
  const dir = undo.use(await tempFolder('pod')).path
  const nameOf = (image: string) => `registry.test/team/${image}:1`
  const registry = undo.use(await startScriptedRegistry('upstream', await sleepingImage('new')))
  const certsDir = join(dir, 'certs.d')
  await mkdir(join(certsDir, 'registry.test'), { recursive: true })
  const serveFrom = (url: string) =>
    writeFile(join(certsDir, 'registry.test', 'hosts.toml'), `server = "${url}"\n`)
  await serveFrom(registry.url)
  const containerd = await startContainerd({ dir, cri: { sandboxImage: nameOf('pause'), certsDir } })
  undo.defer(() => containerd.kill())
  if (await skippedWithoutContainers(test, containerd, dir)) return
  const { socket } = containerd
  const cri = undo.use(openCri(socket))
  const client = undo.adopt(new ContainerdClient(socket), (open) => open.close())
  for (const image of ['pause', 'old', 'init', 'shared']) {
    await writeOciArchive(join(dir, 'image.tar'), [
      { name: nameOf(image), image: await sleepingImage(image) },
    ])
    await containerd.ctr('images', 'import', '--no-unpack', join(dir, 'image.tar'))
  }
  await containerd.ctr('images', 'label', nameOf('shared'), 'io.cri-containerd.pinned=pinned')
  await cri.pull(nameOf('new'))
  const pinsAre = (...images: readonly string[]) =>
    eventually(async () => {
      const pinned = (await cri.images()).flatMap(({ pinned, repoTags }) => (pinned ? repoTags : []))
      assert.deepEqual(pinned.filter((name) => name !== nameOf('pause')).sort(), images.map(nameOf))
      return true
    })
  await pinsAre('shared')
  const sandbox = await cri.runSandbox('sandbox', join(dir, 'logs'))
  undo.defer(() => cri.removeSandbox(sandbox))
  /** Creates a container as the kubelet does, with the image's ID. */
  const create = async (pod: string, image: string, hasName = true) => {
    const id = (await client.criImage(nameOf(image)))?.id ?? ''
    return cri.createContainer(sandbox, pod, image, {
      image: id,
      userSpecifiedImage: hasName ? nameOf(image) : '',
    })
  }
  const watchOf = (pod: string) => {
    const env = { STARLING_POD_NAME: pod, STARLING_POD_NAMESPACE: 'default' }
    return createPodWatch({
      store: { type: 'containerd', socket, namespaces: ['k8s.io'], contentPath: undefined },
      env,
      log,
    })
  }

  await create('first', 'old', false)
  await create('first', 'shared')
  const init = await create('first', 'init')
  await create('second', 'new')
  const first = watchOf('first')
  await first.look()
  await cri.removeContainer(init)
  await first.look()
  await first.stop()
  assert.deepEqual(first.startupImages(), ['init', 'old', 'pause', 'shared'].map(nameOf))
  await pinsAre('init', 'old', 'shared')
  const records = await client.images('k8s.io', 'name~=^starling-pod@')
  assert.deepEqual(
    records.map((record) => toStoreImage('k8s.io', record)?.imported),
    [undefined, undefined, undefined, undefined],
  )
  assert.ok(records.some(({ name }) => name.startsWith('starling-pod@POD-')))

  const [runtime, oldRuntime] = [nameOf('rke2-runtime'), nameOf('old/rke2-runtime')]
  await containerd.ctr('images', 'tag', nameOf('old'), runtime, oldRuntime)
  await containerd.ctr('images', 'label', runtime, 'io.cattle.rke2.pinned=pinned')
  const second = watchOf('second')
  await second.look()
  assert.deepEqual(second.startupImages(), [nameOf('new'), nameOf('pause'), runtime])
  await pinsAre('new', 'shared')

  const closed = await startScriptedRegistry('closed', await sleepingImage('new'))
  await closed[Symbol.asyncDispose]()
  await serveFrom(closed.url)
  await cri.removeImage(nameOf('new'))
  await second.look()
  assert.deepEqual(
    second.problems().map(({ code }) => code),
    ['OWN_IMAGE_MISSING'],
  )
  await serveFrom(registry.url)
  await second.look()
  assert.deepEqual(second.problems(), [])
  await pinsAre('new', 'shared')

  const cleanup = [
    starlingBin,
    'cleanup',
    '--certs-d',
    join(dir, 'absent'),
    '--containerd-config',
    join(dir, 'absent.toml'),
  ]
  await runOrFail(process.execPath, cleanup, { env: { ...process.env, STARLING_PIN_SOCKET: socket } })
  await pinsAre('shared')
  assert.ok(await client.criImage(nameOf('new')))
})
