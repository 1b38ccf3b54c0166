import assert from 'node:assert/strict'
import { once } from 'node:events'
import { appendFileSync, truncateSync, watch, writeFileSync } from 'node:fs'
import files, { appendFile, chmod, mkdir, mkdtemp, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { blobPath } from '../../../../lib/adapters/stores/content-folder.ts'
import { createOciLayoutStore } from '../../../../lib/adapters/stores/oci-layout/store.ts'
import { LayoutWriter } from '../../../../lib/adapters/stores/oci-layout/writer.ts'
import type { ContentStore } from '../../../../lib/base/core/content-store.ts'
import { digestHex } from '../../../../lib/base/core/digest.ts'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { namedDescriptor, writeOciLayout } from '../../../support/oci-files.ts'
import { buildImage } from '../../../support/oci-image.ts'
import { expectedBytes, quietPorts, Recording } from '../../../support/store-testing.ts'

describe('the OCI image layout store', () => {
  let folder: string
  let path: string
  let store: ContentStore
  let ports: ReturnType<typeof quietPorts>

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'starling-oci-'))
    path = join(folder, 'layout')
    ports = quietPorts()
    store = createOciLayoutStore({ path, ...ports })
  })
  afterEach(async () => {
    await store.stop()
    await rm(folder, { recursive: true })
  })

  /** Replaces the store with one whose clock is stopped. Returns a function that ends the quiet period of every blob. */
  function stopClock(): () => void {
    let nowMs = 0
    store = createOciLayoutStore({ path, ...ports, clock: { ...ports.clock, monotonicMs: () => nowMs } })
    return () => {
      nowMs += 60_000
    }
  }

  const warnings = (): string[] =>
    ports.lines
      .filter((line) => line.level === 'warn')
      .map((line) => `${line.message}: ${JSON.stringify(line.fields)}`)

  it('logs a missing directory once and watches it when it appears', async () => {
    const told = new Recording()
    await store.start((change) => told.hear(change))
    await eventually(() => /oci-layout does not exist/.test(store.status().problem ?? ''))
    await store.audit()
    assert.equal(told.changes.length, 0)
    const image = await buildImage({ seed: 'comes', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/comes:1', image }])
    await told.holds('registry.test/comes:1', image)
    assert.equal(store.status().version, '1.0.0')
    assert.equal(warnings().length, 1)
  })

  it('reports an empty store when the directory is removed', async () => {
    const image = await buildImage({ seed: 'goes', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/goes:1', image }])
    const told = await Recording.of(store)
    assert.equal(told.view.blobs.size, 3)
    await rm(path, { recursive: true })
    await eventually(() => told.view.blobs.size === 0 && told.view.images.size === 0)
    assert.equal(store.status().state, 'waiting')
  })

  it('keeps the previous images and warns once while index.json is partly written', async () => {
    const image = await buildImage({ seed: 'half', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/half:1', image }])
    const told = await Recording.of(store)
    const index = JSON.stringify({ manifests: [namedDescriptor('registry.test/half:2', image.root)] })
    for (const length of [0, 1, 30, index.length - 1]) {
      await writeFile(join(path, 'index.json'), index.slice(0, length))
      await eventually(() =>
        /index\.json is not JSON, or is only partly written/.test(store.status().problem ?? ''),
      )
      await store.audit()
      assert.equal(told.target('registry.test/half:1'), image.root.digest)
    }
    assert.equal(store.status().state, 'connected')
    assert.equal(warnings().length, 1, warnings().join('\n'))
    await writeFile(join(path, 'index.json'), index)
    await eventually(() => told.target('registry.test/half:2') === image.root.digest)
    await eventually(() => store.status().problem === undefined)
    assert.equal(told.target('registry.test/half:1'), undefined)
  })

  it('takes names from containerd annotations, and from OCI ones that are full names', async () => {
    const { root } = await buildImage({ seed: 'names', layers: [] })
    const entry = (annotations: Record<string, unknown> | undefined): object => ({ ...root, annotations })
    const containerd = 'io.containerd.image.name'
    const oci = 'org.opencontainers.image.ref.name'
    await writeOciLayout(path, [])
    await writeFile(
      join(path, 'index.json'),
      JSON.stringify({
        manifests: [
          entry({ [containerd]: 'docker.io/library/a:1', [oci]: '1' }),
          entry({ [oci]: 'registry.test:5000/b:1' }),
          entry({ [oci]: 'localhost/c:1' }),
          entry({ [oci]: 'latest' }),
          entry({ [oci]: 'team/app:1' }),
          entry({ [containerd]: 'registry.test/../../etc/passwd:1' }),
          entry({ [containerd]: 'registry.test/nul\u0000:1' }),
          entry({ [containerd]: `registry.test/${'x'.repeat(4096)}:1` }),
          entry({ [containerd]: 7 }),
          entry(undefined),
          { digest: 'sha256:../../etc/passwd', annotations: { [containerd]: 'registry.test/d:1' } },
          { annotations: { [containerd]: 'registry.test/e:1' } },
          null,
          'text',
          [],
        ],
      }),
    )
    const told = await Recording.of(store)
    assert.deepEqual(
      [...told.view.images.values()].map((image) => image.name),
      ['docker.io/library/a:1', 'registry.test:5000/b:1', 'localhost/c:1'],
    )
    assert.ok(ports.lines.some((line) => (line.fields as { skipped?: number }).skipped === 12))
  })

  for (const [what, text] of [
    ['a number', '7'],
    ['null', 'null'],
    ['a list', '[]'],
    ['an object whose manifests are not a list', '{"manifests":{}}'],
    ['binary', '\u0000\u0001\uffff'],
    ['more than 16 MiB', `{"manifests":[]}${' '.repeat(17 * 2 ** 20)}`],
  ] as const) {
    it(`reports a one-line problem, and still reports blobs, if index.json is ${what}`, async () => {
      const image = await buildImage({ seed: 'bad', layers: [{ sizeBytes: 10 }] })
      await writeOciLayout(path, [{ name: 'registry.test/bad:1', image }])
      await writeFile(join(path, 'index.json'), text)
      const told = await Recording.of(store)
      assert.match(store.status().problem ?? '', /^\S+index\.json [^\n]+$/)
      assert.equal(told.view.images.size, 0)
      assert.equal(told.view.blobs.size, 3)
    })
  }

  it('reports an unsupported layout version', async () => {
    await writeOciLayout(path, [])
    await writeFile(join(path, 'oci-layout'), '{"imageLayoutVersion":"2.0.0"}')
    await store.start(() => assert.fail('nothing must be told'))
    await eventually(() => /does not specify image layout version 1/.test(store.status().problem ?? ''))
    assert.equal(store.status().state, 'waiting')
  })

  it('truncates and reports an index that exceeds the image limit', async () => {
    await writeOciLayout(path, [])
    const digest = `sha256:${'0'.repeat(64)}`
    const entries = Array.from({ length: 100_050 }, (_, index) => ({
      digest,
      annotations: { 'io.containerd.image.name': `r.test/a:${index}` },
    }))
    await writeFile(join(path, 'index.json'), JSON.stringify({ manifests: entries }))
    const told = await Recording.of(store)
    assert.equal(told.view.images.size, 100_000)
    assert.match(store.status().problem ?? '', /too many images/)
  })

  it('ignores entries that are not regular files named after a digest', async () => {
    const image = await buildImage({ seed: 'odd', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/odd:1', image }])
    const blobs = join(path, 'blobs', 'sha256')
    await symlink('/etc/passwd', join(blobs, 'a'.repeat(64)))
    await mkdir(join(blobs, 'b'.repeat(64)))
    await writeFile(join(blobs, `${'c'.repeat(64)}.tmp`), 'x')
    await writeFile(join(blobs, 'C'.repeat(64)), 'x')
    await writeFile(join(blobs, 'd'.repeat(64)), '')
    const told = await Recording.of(store)
    assert.deepEqual(new Set(told.view.blobs.keys()), new Set(image.blobs.keys()))
    assert.equal(await store.reader().open(`sha256:${'a'.repeat(64)}` as never), undefined)
    assert.equal(await store.reader().open(`sha256:${'b'.repeat(64)}` as never), undefined)
  })

  it('ignores a corrupt manifest', async () => {
    const image = await buildImage({ seed: 'wrong', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/wrong:1', image }])
    await writeFile(blobPath(path, image.root.digest), '{"config":{},"layers":[]}')
    const told = await Recording.of(store)
    assert.equal(told.view.blobs.has(image.root.digest), false)
    assert.equal(told.view.blobs.size, 2)
  })

  it('reports a blob written in place with its final size after writes stop', async () => {
    const endQuietPeriod = stopClock()
    const image = await buildImage({ seed: 'in-place', layers: [{ sizeBytes: 400_000 }] })
    await writeOciLayout(path, [])
    const told = await Recording.of(store)
    const { digest, size } = image.layers[0]!
    const bytes = await expectedBytes(image, digest)
    for (let offset = 0; offset < size; offset += 50_000) {
      appendFileSync(blobPath(path, digest), bytes.subarray(offset, offset + 50_000))
      await store.audit()
    }
    endQuietPeriod()
    await eventually(() => told.view.blobs.has(digest))
    const sizes = told.changes.flatMap((change) =>
      change.type === 'blob-put' ? [change.blob.sizeBytes] : [],
    )
    assert.deepEqual(sizes, [size])
  })

  it('reports a blob whose last write happens while a scan reads its size', async (t) => {
    const image = await buildImage({ seed: 'during-scan', layers: [{ sizeBytes: 1000 }] })
    await writeOciLayout(path, [])
    const told = await Recording.of(store)
    const { digest, size } = image.layers[0]!
    const file = blobPath(path, digest)
    const { lstat } = files
    let isWritten = false
    const spy = t.mock.method(files, 'lstat', async (name: string) => {
      const stats = await lstat(name)
      if (name !== file || isWritten) return stats
      isWritten = true
      const watcher = watch(file)
      const changed = once(watcher, 'change')
      await appendFile(file, await expectedBytes(image, digest))
      // The event arrives before the scan continues with the earlier size.
      await changed.finally(() => watcher.close())
      await setImmediate()
      return stats
    })
    syncBuiltinESMExports()
    t.after(() => {
      spy.mock.restore()
      syncBuiltinESMExports()
    })
    // Like a copy, this modifies the file before it writes any data.
    writeFileSync(file, '')
    truncateSync(file)
    await eventually(() => told.view.blobs.get(digest)?.sizeBytes === size)
  })

  it('does not rescan on every write to a blob', async () => {
    const endQuietPeriod = stopClock()
    const image = await buildImage({ seed: 'many-writes', layers: [{ sizeBytes: 300 }] })
    await writeOciLayout(path, [])
    const told = await Recording.of(store)
    const { digest } = image.layers[0]!
    const blobs = join(path, 'blobs', 'sha256')
    for (const byte of await expectedBytes(image, digest)) {
      await appendFile(join(blobs, digestHex(digest)), Uint8Array.of(byte))
      await appendFile(join(blobs, 'beside.tmp'), 'x')
      await elapse(3, 'a slow writer')
    }
    endQuietPeriod()
    await eventually(() => told.view.blobs.has(digest))
    const looks = [...ports.counts].filter(([name]) => name.includes('being-written'))
    assert.ok(looks.every(([, count]) => count <= 4) && looks.length <= 1, JSON.stringify(looks))
  })

  it('withdraws a growing blob until writes stop', async () => {
    const image = await buildImage({ seed: 'grows', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/grows:1', image }])
    const told = await Recording.of(store)
    const { digest, size } = image.layers[0]!
    await appendFile(blobPath(path, digest), 'more')
    await eventually(() => told.changes.some((change) => change.type === 'blob-deleted'))
    await eventually(() => told.view.blobs.get(digest)?.sizeBytes === size + 4)
  })

  it('keeps a blob whose mode changes', async () => {
    const image = await buildImage({ seed: 'mode', layers: [{ sizeBytes: 10 }] })
    await writeOciLayout(path, [{ name: 'registry.test/mode:1', image }])
    const told = await Recording.of(store)
    await chmod(blobPath(path, image.root.digest), 0o600)
    const later = await buildImage({ seed: 'mode-later', layers: [{ sizeBytes: 10 }] })
    const writer = await LayoutWriter.open(path)
    for (const [digest, blob] of later.blobs) await writer.addBlob(blob.bytes(), digest)
    await eventually(() => told.view.blobs.has(later.root.digest))
    assert.ok(!told.changes.some((change) => change.type === 'blob-deleted'))
  })

  it('keeps watching after the blob directory is replaced', async () => {
    await writeOciLayout(path, [])
    const told = await Recording.of(store)
    const blobs = join(path, 'blobs')
    await rename(blobs, join(folder, 'old'))
    await store.audit()
    await mkdir(join(blobs, 'sha256'), { recursive: true })
    const image = await buildImage({ seed: 'replaced', layers: [{ sizeBytes: 10 }] })
    const writer = await LayoutWriter.open(path)
    for (const [digest, blob] of image.blobs) {
      await writer.addBlob(blob.bytes(), digest)
      await eventually(() => told.view.blobs.has(digest))
    }
  })

  it('reports a burst of changes as one snapshot', async () => {
    const writer = await LayoutWriter.open(path)
    const image = await buildImage({ seed: 'many', layers: [{ sizeBytes: 10 }] })
    for (const [digest, blob] of image.blobs) await writer.addBlob(blob.bytes(), digest)
    const told = await Recording.of(store)
    const manifests = Array.from({ length: 1000 }, (_, index) =>
      namedDescriptor(`r.test/a:${index}`, image.root),
    )
    await writeFile(join(path, 'index.new'), JSON.stringify({ manifests }))
    told.changes.length = 0
    await rename(join(path, 'index.new'), join(path, 'index.json'))
    await eventually(() => told.view.images.size === 1000)
    assert.deepEqual(
      told.changes.map((change) => change.type),
      ['snapshot'],
    )
  })
})
