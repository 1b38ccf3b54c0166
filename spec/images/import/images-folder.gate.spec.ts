import assert from 'node:assert/strict'
import { access, mkdir, readFile, rename, rm, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { isDeepStrictEqual } from 'node:util'
import { LayoutWriter } from '../../../lib/adapters/stores/oci-layout/writer.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import type { NodeConfig } from '../../../lib/base/core/config.ts'
import { type Digest, digestHex } from '../../../lib/base/core/digest.ts'
import { imageLabels } from '../../../lib/base/core/image-labels.ts'
import { openWriter } from '../../../lib/images/copies/writer.ts'
import { createImagesFolder } from '../../../lib/images/import/images-folder.ts'
import { systemClock } from '../../mirror/registry/harness.ts'
import { eventually } from '../../support/eventually.ts'
import { recordingLog, recordingMetrics } from '../../support/fake-cluster.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { buildImage } from '../../support/oci-image.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const waits = { timeoutMs: 30_000, intervalMs: 100 }

async function archive(dir: string, name: string): Promise<void> {
  await mkdir(dir, { recursive: true })
  const file = join(dir, `${name}.tar`)
  const image = await buildImage({ seed: name, layers: [{ sizeBytes: 1000 }] })
  await writeOciArchive(file, [{ name: `folder.test/${name}:1`, image }])
  // Backdate the file so that it is imported immediately.
  await utimes(file, new Date(0), new Date(0))
}

/** Maps the store's image names to their targets. */
async function targetsOf(
  store: NodeConfig['store'],
): Promise<Map<string, { target: Digest; pinned: boolean }>> {
  const writer = await openWriter(store)
  try {
    return new Map(
      (await writer.images()).map(({ name, target, labels }) => [
        name,
        { target, pinned: labels[imageLabels.pinned] === 'pinned' },
      ]),
    )
  } finally {
    await writer.close()
  }
}

async function imagesOf(store: NodeConfig['store']): Promise<string[]> {
  const writer = await openWriter(store)
  try {
    return (await writer.images()).map(({ name }) => name).filter((name) => !name.includes('@'))
  } finally {
    await writer.close()
  }
}

test('imports again after the configured store or images directory changes', async () => {
  await using temp = await tempFolder('images')
  const dir = temp.path
  const read = (store: string, folder: string) =>
    parseConfig(
      `{dataDir: ${join(dir, 'data')}, store: {type: oci-layout, path: ${join(dir, store)}}, images: {dir: ${join(dir, folder)}}}`,
      'c.yaml',
      { hostname: 'h', folder: dir },
    )
  await mkdir(join(dir, 'data'))
  await archive(join(dir, 'one'), 'first')
  let config = read('a', 'one')
  const folder = createImagesFolder({
    config: () => config,
    clock: systemClock,
    log: recordingLog(),
    metrics: recordingMetrics(),
    offered: () => false,
  })
  await folder.start()
  try {
    const holds = (names: readonly string[]) => async () => {
      assert.deepEqual(
        (await imagesOf(config.store)).sort(),
        names.map((name) => `folder.test/${name}:1`),
      )
      return true
    }
    await eventually(holds(['first']), waits)
    config = read('b', 'one')
    await eventually(holds(['first']), waits)
    config = read('b', 'two')
    await eventually(() => access(join(dir, 'two')).then(() => true), {
      ...waits,
      what: 'the folder is made',
    })
    await archive(join(dir, 'two'), 'second')
    await eventually(holds(['first', 'second']), waits)
    await eventually(() => folder.view().files.length === 1, waits)
    assert.deepEqual([folder.view().folder, folder.view().problem], [join(dir, 'two'), undefined])
  } finally {
    await folder.stop()
  }
})

test('a start restores the images that lack a name or a blob, and reads no other archive', async () => {
  await using temp = await tempFolder('restore')
  const dir = temp.path
  const config = parseConfig(
    '{dataDir: data, store: {type: oci-layout, path: store}, images: {dir: images}}',
    'c.yaml',
    { hostname: 'h', folder: dir },
  )
  await mkdir(join(dir, 'data'))
  for (const name of ['damaged', 'intact', 'removed']) await archive(join(dir, 'images'), name)
  const run = async (imports: number) => {
    const metrics = recordingMetrics()
    const options = { config: () => config, clock: systemClock, log: recordingLog(), offered: () => false }
    const folder = createImagesFolder({ ...options, metrics })
    await folder.start()
    const count = () => metrics.counts.get('starling_imports_total outcome=imported') ?? 0
    await eventually(() => count() >= imports && folder.view().current === undefined, waits).finally(
      folder.stop,
    )
    assert.deepEqual([...metrics.counts.values()], [imports])
    assert.deepEqual(
      folder.view().files.flatMap(({ missing }) => missing),
      [],
    )
  }
  await run(3)
  const { layers } = await buildImage({ seed: 'damaged', layers: [{ sizeBytes: 1000 }] })
  const layerFile = join(dir, 'store', 'blobs', 'sha256', digestHex(layers[0]!.digest))
  await rm(layerFile)
  await (await LayoutWriter.open(join(dir, 'store'))).removeImage('folder.test/removed:1')
  await run(2)
  await access(layerFile)
  assert.equal((await imagesOf(config.store)).length, 3)
})

test('merges same-named images for different platforms, in any order of adding and removing archives', async () => {
  await using temp = await tempFolder('kinds')
  const name = 'folder.test/app:1'
  const amd64 = { os: 'linux', architecture: 'amd64' }
  const arm64 = { os: 'linux', architecture: 'arm64' }
  const build = (platform: typeof amd64, seed = 'app') =>
    buildImage({ seed, layers: [{ sizeBytes: 1000 }], platform })
  const images = new Map([
    ['app-amd64.tar', await build(amd64)],
    ['app-arm64.tar', await build(arm64)],
    ['newer.tar', await build(arm64, 'newer')],
  ])
  let time = 0
  /** Sets up a separate importer and store for inspecting the shared image name. */
  const open = async (id: string) => {
    const dir = join(temp.path, id)
    await mkdir(join(dir, 'in'), { recursive: true })
    await mkdir(join(dir, 'data'))
    const text = `{dataDir: ${dir}/data, store: {type: oci-layout, path: ${dir}/oci}, images: {dir: ${dir}/in}}`
    const config = parseConfig(text, 'c.yaml', { hostname: 'h', folder: dir })
    const folder = createImagesFolder({
      config: () => config,
      clock: systemClock,
      log: recordingLog(),
      metrics: recordingMetrics(),
      offered: () => false,
    })
    await folder.start()
    const has = async (...files: readonly string[]) => {
      await eventually(() => folder.view().files.length === files.length, waits)
      const digests = files.flatMap((file) => images.get(file)?.root.digest ?? [])
      const found = await eventually(async () => {
        const stored = (await targetsOf(config.store)).get(name)
        const bytes = stored && (await readFile(join(dir, 'oci/blobs/sha256', digestHex(stored.target))))
        const document = JSON.parse(String(bytes)) as { manifests?: { digest: Digest }[] }
        const told = document.manifests?.map(({ digest }) => digest) ?? [stored?.target]
        return isDeepStrictEqual(told.sort(), digests.sort()) ? stored : undefined
      }, waits)
      assert.equal(found.pinned, true)
      return found.target
    }
    const put = async (file: string, image = images.get(file)) => {
      const aside = join(dir, file)
      if (image !== undefined) await writeOciArchive(aside, [{ name, image }])
      time += 1
      await utimes(aside, new Date(time * 1000), new Date(time * 1000))
      await rename(aside, join(dir, 'in', file))
    }
    return { folder, config, put, has, take: (file: string) => rm(join(dir, 'in', file)) }
  }
  const [one, two] = [await open('one'), await open('two')]
  try {
    await one.put('app-amd64.tar')
    await one.has('app-amd64.tar')
    await one.put('app-arm64.tar')
    const both = await one.has('app-amd64.tar', 'app-arm64.tar')
    await two.put('app-arm64.tar')
    await eventually(() => two.folder.view().files.length === 1, waits)
    await two.put('app-amd64.tar')
    assert.equal(await two.has('app-amd64.tar', 'app-arm64.tar'), both, 'the same bytes on every node')

    await one.put('newer.tar')
    await eventually(() => one.folder.view().files.length === 3, waits)
    await one.take('app-arm64.tar')
    await one.has('app-amd64.tar', 'newer.tar')
    await one.take('newer.tar')
    assert.equal(await one.has('app-amd64.tar'), images.get('app-amd64.tar')?.root.digest)

    await two.put('app-amd64.tar', await build(amd64, 'changed'))
    await eventually(async () => (await targetsOf(two.config.store)).get(name)?.target !== both, waits)
    const stored = await targetsOf(two.config.store)
    assert.equal(stored.get(name)?.pinned, true, 'a name that its file still has stays pinned')
    const before = `folder.test/app@${images.get('app-amd64.tar')?.root.digest}`
    await eventually(async () => (await targetsOf(two.config.store)).get(before)?.pinned === false, waits)
  } finally {
    await one.folder.stop()
    await two.folder.stop()
  }
})
