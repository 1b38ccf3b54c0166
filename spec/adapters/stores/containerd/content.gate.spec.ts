import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { mkdir, mkdtemp, readdir, rename, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { createContainerdReader } from '../../../../lib/adapters/stores/containerd/blob-reader.ts'
import type { StoreTiming } from '../../../../lib/adapters/stores/containerd/context.ts'
import { createContainerdStore } from '../../../../lib/adapters/stores/containerd/store.ts'
import { blobPath } from '../../../../lib/adapters/stores/content-folder.ts'
import type { ContentStore } from '../../../../lib/base/core/content-store.ts'
import {
  containerdAvailable,
  containerdVersion,
  startContainerd,
  type TestContainerd,
} from '../../../support/containerd.ts'
import { eventually } from '../../../support/eventually.ts'
import { writeDockerArchive, writeOciArchive } from '../../../support/oci-files.ts'
import { buildImage, type PlatformImage, type TestImage } from '../../../support/oci-image.ts'
import { expectedBytes, quietPorts, Recording, readAll } from '../../../support/store-testing.ts'

/** Postpones the second listing, which would mask a broken directory watch. */
const watchOnly = { settleDelayMs: 60_000 }
const labelPrefix = 'containerd.io/distribution.source.'

describe('content of a real containerd', { skip: containerdAvailable() ?? false }, () => {
  let dir: string
  let containerd: TestContainerd
  const stores: ContentStore[] = []

  before(async () => {
    dir = await mkdtemp(join(tmpdir(), 'starling-cd-'))
    containerd = await startContainerd({ dir })
  })
  after(async () => {
    await Promise.all(stores.map((store) => store.stop()))
    await containerd.stop()
    await rm(dir, { recursive: true })
  })

  const load = async (name: string, image: TestImage, namespace = 'k8s.io'): Promise<void> => {
    const archive = join(dir, 'load.tar')
    await writeOciArchive(archive, [{ name, image }])
    await containerd.ctr('--namespace', namespace, 'images', 'import', '--no-unpack', archive)
  }
  const follow = async (
    options: { namespaces?: readonly string[]; contentPath?: string; timing?: Partial<StoreTiming> } = {},
  ): Promise<{ store: ContentStore; told: Recording; ports: ReturnType<typeof quietPorts> }> => {
    const ports = quietPorts()
    const store = createContainerdStore({
      socket: containerd.socket,
      namespaces: ['k8s.io'],
      ...options,
      ...ports,
    })
    stores.push(store)
    return { store, told: await Recording.of(store), ports }
  }
  const label = (image: PlatformImage, host: string): Promise<string> =>
    containerd.ctr('content', 'label', image.root.digest, `${labelPrefix}${host}=team/app`)

  it('keeps nothing of a test write, also after its timeout', async () => {
    const { store } = await follow()
    await eventually(() => store.status().state === 'connected', { what: 'the connection' })
    const testWrite = async (sizeBytes: number, timeoutMs: number) => store.testWrite?.(sizeBytes, timeoutMs)
    const isClean = async () => (await readdir(join(containerd.contentPath, 'ingest'))).length === 0
    // The removal can collide with containerd's closing of the file, which one round rarely shows.
    for (let round = 0; round < 20; round++) {
      await testWrite(300_000, 30_000)
      await eventually(isClean, { what: 'the removal of the data' })
    }
    await assert.rejects(testWrite(2 ** 40, 100), { code: 'STORE_UNAVAILABLE' })
    await eventually(isClean, { what: 'the removal of the partial data' })
  })

  it("reads containerd's CPU time, from version 1.7", async () => {
    const { store } = await follow()
    await eventually(() => store.status().state === 'connected', { what: 'the connection' })
    const [major, minor] = await containerdVersion()
    const { ranMs = 0 } = store.cpuTimes?.() ?? {}
    assert.equal(ranMs > 0, major > 1 || minor >= 7)
  })

  it('has the source registries of its labels, which an audit updates', async () => {
    const image = await buildImage({ seed: 'labels', layers: [{ sizeBytes: 50 }] })
    await load('registry.test:5000/team/app:1', image)
    await label(image, 'docker.io')
    const { store, told } = await follow()
    assert.deepEqual(told.view.blobs.get(image.root.digest)?.sources, ['docker.io'])
    assert.deepEqual(told.view.blobs.get(image.config.digest)?.sources, [])
    await label(image, 'registry.test')
    await store.audit()
    assert.deepEqual(told.view.blobs.get(image.root.digest)?.sources, ['docker.io', 'registry.test'])
  })

  it('is reported singly if an audit finds one change in a large store', async () => {
    const image = await buildImage({ seed: 'large', layers: Array(110).fill({ sizeBytes: 50 }) })
    await load('registry.test/large:1', image, 'large')
    await containerd.collect()
    const { store, told } = await follow({ namespaces: ['large'], timing: watchOnly })
    await containerd.ctr(
      '--namespace',
      'large',
      'content',
      'label',
      image.root.digest,
      `${labelPrefix}docker.io=app`,
    )
    await store.audit()
    assert.deepEqual(
      told.changes.map(({ type }) => type),
      ['snapshot', 'blob-put'],
    )
    assert.deepEqual(told.view.blobs.get(image.root.digest)?.sources, ['docker.io'])
  })

  it('is reported before its image has a name', async () => {
    // The blob has no lease, so a collection that an earlier import has scheduled would delete it.
    await containerd.collect()
    const { told } = await follow({ timing: watchOnly })
    const blob = Buffer.from(`a blob of its own ${dir}`)
    const digest = `sha256:${createHash('sha256').update(blob).digest('hex')}`
    execFileSync(
      'ctr',
      ['-a', containerd.socket, '-n', 'k8s.io', 'content', 'ingest', '--expected-digest', digest, 'ref-1'],
      { input: blob },
    )
    await eventually(() => told.view.blobs.get(digest as never)?.sizeBytes === blob.length)
  })

  it('is reported as deleted after garbage collection, which emits no event', async () => {
    const image = await buildImage({ seed: 'collected', layers: [{ sizeBytes: 50 }] })
    await load('registry.test/collected:1', image)
    const { told } = await follow({ timing: watchOnly })
    assert.ok(told.view.blobs.has(image.root.digest))
    await containerd.ctr('images', 'rm', '--sync', 'registry.test/collected:1')
    await eventually(() => [...image.blobs.keys()].every((digest) => !told.view.blobs.has(digest)))
  })

  it('is reported only once a configured namespace has it', async () => {
    const image = await buildImage({ seed: 'elsewhere', layers: [{ sizeBytes: 50 }] })
    await load('registry.test/elsewhere:1', image, 'moby')
    const { store, told } = await follow()
    await store.audit()
    assert.equal(told.view.blobs.has(image.root.digest), false)
    assert.equal(told.target('registry.test/elsewhere:1'), undefined)
    const both = await follow({ namespaces: ['k8s.io', 'moby'] })
    assert.equal(both.told.target('registry.test/elsewhere:1'), image.root.digest)
    assert.ok(both.told.view.blobs.has(image.root.digest))
    await load('registry.test/elsewhere:1', image)
    await told.holds('registry.test/elsewhere:1', image)
    await both.told.holds('registry.test/elsewhere:1', image)
    await eventually(() => both.told.view.images.size === told.view.images.size + 1)
  })

  it('logs namespaces that do not exist yet', async () => {
    const { ports } = await follow({ namespaces: ['k8s.io', 'not-there'] })
    const line = ports.lines.find((entry) => /do not exist in containerd yet/.test(entry.message))
    assert.ok(line)
    assert.deepEqual((line.fields as { absent: string[] }).absent, ['not-there'])
  })

  it('has the digests that containerd assigned to a Docker archive', async () => {
    const { told } = await follow()
    const image = await buildImage({ seed: 'docker', layers: [{ sizeBytes: 500, gzip: true }] })
    await writeDockerArchive(join(dir, 'docker.tar'), 'docker.io/library/saved:1', image)
    await containerd.ctr('images', 'import', '--no-unpack', join(dir, 'docker.tar'))
    const target = await eventually(() => told.target('docker.io/library/saved:1'))
    assert.notEqual(target, image.root.digest)
    await eventually(() => told.view.blobs.get(target)?.children?.includes(image.diffs[0]!.descriptor.digest))
    assert.ok(told.view.blobs.has(image.diffs[0]!.descriptor.digest))
  })

  it('is identical over gRPC and from the content directory', async () => {
    const image = await buildImage({
      seed: 'grpc',
      layers: [{ sizeBytes: 1_300_000 }, { sizeBytes: 10, gzip: true }],
    })
    await load('registry.test/grpc:1', image)
    const source = { kind: 'containerd', socket: containerd.socket, namespaces: ['none', 'k8s.io'] } as const
    const remote = createContainerdReader({ ...source, contentPath: join(dir, 'not-mounted') })
    const unknown = createContainerdReader({ ...source, contentPath: undefined })
    const local = createContainerdReader({ ...source, contentPath: containerd.contentPath })
    try {
      for (const digest of image.blobs.keys()) {
        const expected = await expectedBytes(image, digest)
        for (const reader of [local, remote, unknown])
          assert.deepEqual(await readAll(reader, digest), expected)
      }
      const { digest, size } = image.layers[0]!
      const expected = await expectedBytes(image, digest)
      const handle = await remote.open(digest)
      assert.ok(handle)
      for (const [offset, length] of [
        [700_000, 1000],
        [701_000, 100_000],
        [5, 10],
        [size - 3, 100],
        [size, 1],
      ] as const) {
        const target = Buffer.alloc(length)
        const count = await handle.read(target, offset)
        assert.deepEqual(target.subarray(0, count), expected.subarray(offset, offset + length))
      }
      assert.equal(await remote.open(`sha256:${'0'.repeat(64)}` as never), undefined)
    } finally {
      await Promise.all([local.close(), remote.close(), unknown.close()])
    }
  })

  it('stays readable if deleted during a sequential gRPC read', async () => {
    const image = await buildImage({ seed: 'grpc-deleted', layers: [{ sizeBytes: 4_000_000 }] })
    await load('registry.test/grpc-deleted:1', image)
    const { digest, size } = image.layers[0]!
    const reader = createContainerdReader({
      kind: 'containerd',
      contentPath: undefined,
      socket: containerd.socket,
      namespaces: ['k8s.io'],
    })
    try {
      const handle = await reader.open(digest)
      assert.ok(handle)
      const bytes = Buffer.alloc(size)
      let filled = await handle.read(bytes.subarray(0, 1000), 0)
      await containerd.ctr('images', 'rm', '--sync', 'registry.test/grpc-deleted:1')
      while (filled < size) filled += await handle.read(bytes.subarray(filled), filled)
      assert.deepEqual(bytes, await expectedBytes(image, digest))
      assert.equal(await reader.open(digest), undefined)
    } finally {
      await reader.close()
    }
  })

  it('fails with a one-line error over gRPC if containerd is down', async () => {
    const reader = createContainerdReader({
      kind: 'containerd',
      contentPath: undefined,
      socket: join(dir, 'gone.sock'),
      namespaces: ['k8s.io'],
    })
    await assert.rejects(() => reader.open(`sha256:${'0'.repeat(64)}` as never), {
      code: 'STORE_UNAVAILABLE',
      message: /^[^\n]*\(UNAVAILABLE: [^\n]*\)$/,
    })
    await reader.close()
  })

  it('is tracked by events and rescans without a directory watch', async () => {
    const { told, store } = await follow({
      contentPath: join(dir, 'not-mounted'),
      timing: { settleDelayMs: 60_000, collectDelayMs: 50 },
    })
    assert.equal((store.source() as { contentPath?: string }).contentPath, undefined)
    const image = await buildImage({ seed: 'unwatched', layers: [{ sizeBytes: 50 }] })
    await load('registry.test/unwatched:1', image)
    await told.holds('registry.test/unwatched:1', image)
    await containerd.ctr('images', 'rm', '--sync', 'registry.test/unwatched:1')
    await eventually(() => !told.view.blobs.has(image.root.digest))
  })

  it('is not read from the directory of another containerd', async () => {
    const image = await buildImage({ seed: 'mixed-up', layers: [{ sizeBytes: 50 }] })
    await load('registry.test/mixed-up:1', image)
    const other = join(dir, 'other-content')
    await mkdir(join(other, 'blobs', 'sha256'), { recursive: true })
    const { told, ports, store } = await follow({ contentPath: other })
    await told.holds('registry.test/mixed-up:1', image)
    assert.ok(
      ports.lines.some((line) => line.level === 'warn' && /belongs to another containerd/.test(line.message)),
    )
    assert.deepEqual(
      await readAll(store.reader(), image.root.digest),
      await expectedBytes(image, image.root.digest),
    )
  })

  it('is ignored if it is a symlink, a directory or truncated', async () => {
    const image = await buildImage({
      seed: 'tampered',
      layers: [{ sizeBytes: 50 }, { sizeBytes: 60 }, { sizeBytes: 70 }],
    })
    await load('registry.test/tampered:1', image)
    const { told, store } = await follow()
    const [linked, folder, short] = image.layers.map((layer) => layer.digest)
    assert.ok(linked && folder && short)
    await rm(blobPath(containerd.contentPath, linked))
    await symlink('/etc/passwd', blobPath(containerd.contentPath, linked))
    await rm(blobPath(containerd.contentPath, folder))
    await mkdir(blobPath(containerd.contentPath, folder))
    await writeFile(join(dir, 'short'), 'short')
    await rename(join(dir, 'short'), blobPath(containerd.contentPath, short))
    await eventually(() => [linked, folder, short].every((digest) => !told.view.blobs.has(digest)))
    assert.equal(await store.reader().open(linked), undefined)
    assert.equal(await store.reader().open(folder), undefined)
  })

  it('is skipped and logged if its manifest is corrupt', async () => {
    const image = await buildImage({ seed: 'corrupt', layers: [{ sizeBytes: 50 }] })
    await load('registry.test/corrupt:1', image)
    const bytes = await expectedBytes(image, image.root.digest)
    bytes[20] = bytes[20]! ^ 1
    await writeFile(join(dir, 'corrupt'), bytes)
    await rename(join(dir, 'corrupt'), blobPath(containerd.contentPath, image.root.digest))
    const { told, ports } = await follow()
    assert.equal(told.view.blobs.has(image.root.digest), false)
    assert.ok(ports.lines.some((line) => /manifest does not match its digest/.test(line.message)))
  })
})
