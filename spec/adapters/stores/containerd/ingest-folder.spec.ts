import assert from 'node:assert/strict'
import { createHash } from 'node:crypto'
import { mkdir, rename, rm, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it, type TestContext } from 'node:test'
import { createContainerdReader } from '../../../../lib/adapters/stores/containerd/blob-reader.ts'
import { createKnownIngests, IngestFolder } from '../../../../lib/adapters/stores/containerd/ingest-folder.ts'
import type { BlobReader, GrowingBlob } from '../../../../lib/base/core/content-store.ts'
import { type Digest, digestHex } from '../../../../lib/base/core/digest.ts'
import { eventually } from '../../../support/eventually.ts'
import { tempFolder } from '../../../support/temp-folder.ts'

const bytes = Buffer.from('the bytes of a layer')
const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}` as Digest
const ref = `k8s.io/3/layer-${digest}`

/** Creates a content directory with one in-progress download. */
async function folder(): Promise<
  { root: string; ingest: string; blob: string; reader: BlobReader } & AsyncDisposable
> {
  const temp = await tempFolder('ingests')
  const root = temp.path
  const ingest = join(root, 'ingest', createHash('sha256').update(ref).digest('hex'))
  await mkdir(ingest, { recursive: true })
  await mkdir(join(root, 'blobs', 'sha256'), { recursive: true })
  await writeFile(join(ingest, 'ref'), ref)
  await writeFile(join(ingest, 'total'), String(bytes.length))
  await writeFile(join(ingest, 'data'), bytes.subarray(0, 5))
  const source = { kind: 'containerd', contentPath: root, socket: '/none', namespaces: ['k8s.io'] } as const
  const reader = createContainerdReader(source)
  return {
    root,
    ingest,
    blob: join(root, 'blobs', 'sha256', digestHex(digest)),
    reader,
    async [Symbol.asyncDispose]() {
      await reader.close()
      await temp[Symbol.asyncDispose]()
    },
  }
}

it('a reader from before the connection to containerd finds its later downloads', async () => {
  await using content = await folder()
  let contentPath: string | undefined
  const source = () => ({ kind: 'containerd', contentPath, socket: '/none', namespaces: [] }) as const
  const reader = createContainerdReader(source)
  assert.deepEqual(await reader.listGrowing?.(), [])
  contentPath = content.root
  assert.deepEqual(await reader.listGrowing?.(), [{ digest, sizeBytes: bytes.length, reachedBytes: 5 }])
  await reader.close()
})

it('later listings follow a download, although its readers share what never changes', async () => {
  await using content = await folder()
  const known = createKnownIngests()
  const list = () => new IngestFolder(content.root, known).downloads()
  const listed = (reachedBytes: number) => [{ digest, sizeBytes: bytes.length, reachedBytes }]
  const file = (name: string) => join(content.ingest, name)
  const [data, total, updated] = [file('data'), file('total'), file('updatedat')]
  await rm(total)
  assert.deepEqual(await list(), [], 'containerd has not written the size yet')
  await writeFile(total, String(bytes.length))
  assert.deepEqual(await list(), listed(5))
  for (const name of ['ref', 'total']) await rm(file(name))
  await writeFile(data, bytes.subarray(0, 9))
  assert.deepEqual(await list(), listed(9))
  await writeFile(updated, '')
  await utimes(data, 1, 1)
  assert.deepEqual(await list(), [], 'the pull was cancelled')
  await utimes(updated, 0, 0)
  assert.deepEqual(await list(), listed(9), 'the pull was resumed')
  await rm(data)
  assert.deepEqual(await list(), [], 'the blob was committed')
})

async function opened(reader: BlobReader): Promise<GrowingBlob> {
  const blob = await reader.openGrowing?.(digest)
  assert.ok(blob)
  return blob
}

describe('an in-progress containerd download', () => {
  it('is found by its digest, grows, and is complete once it is committed', async () => {
    await using place = await folder()
    const blob = await opened(place.reader)
    assert.deepEqual(await blob.look(), { state: 'open', reachedBytes: 5, sizeBytes: bytes.length })
    await writeFile(join(place.ingest, 'data'), bytes.subarray(5), { flag: 'a' })
    assert.deepEqual(await blob.look(), {
      state: 'open',
      reachedBytes: bytes.length,
      sizeBytes: bytes.length,
    })
    await rename(join(place.ingest, 'data'), place.blob)
    await rm(place.ingest, { recursive: true })
    assert.deepEqual(await blob.look(), {
      state: 'done',
      reachedBytes: bytes.length,
      sizeBytes: bytes.length,
    })
    const target = Buffer.alloc(50)
    assert.equal(await blob.read(target, 4), bytes.length - 4)
    assert.deepEqual(target.subarray(0, bytes.length - 4), bytes.subarray(4))
    await blob.close()
    assert.equal((await (await opened(place.reader)).look()).state, 'done', 'and found as a blob afterwards')
  })

  it('is listed until it is cancelled', async () => {
    await using place = await folder()
    const stamp = join(place.ingest, 'updatedat')
    await writeFile(stamp, '')
    await utimes(stamp, 1, 1)
    await utimes(join(place.ingest, 'data'), 1, 1)
    assert.deepEqual(await place.reader.listGrowing?.(), [
      { digest, sizeBytes: bytes.length, reachedBytes: 5 },
    ])
    await utimes(stamp, 2, 2)
    assert.deepEqual(await place.reader.listGrowing?.(), [])
  })

  it('is gone when it is deleted or restarted', async () => {
    await using place = await folder()
    const deleted = await opened(place.reader)
    const cut = await opened(place.reader)
    await writeFile(join(place.ingest, 'data'), '')
    assert.equal((await cut.look()).state, 'gone')
    await rm(place.ingest, { recursive: true })
    assert.equal((await deleted.look()).state, 'gone')
    assert.equal(await place.reader.openGrowing?.(digest), undefined)
  })

  it('is gone when containerd closes it without a commit, and open again for the next pull', async () => {
    await using place = await folder()
    const stamp = join(place.ingest, 'updatedat')
    await writeFile(stamp, '')
    await utimes(stamp, 1, 1)
    const cancelled = await opened(place.reader)
    assert.equal((await cancelled.look()).state, 'open')
    await utimes(stamp, 2, 2)
    assert.equal((await cancelled.look()).state, 'gone')
    const resumed = await opened(place.reader)
    assert.deepEqual([(await resumed.look()).state, resumed.attemptMs], ['open', 2000])
  })

  it('without a known size is open until it is committed', async () => {
    await using place = await folder()
    await rm(join(place.ingest, 'total'))
    const blob = await opened(place.reader)
    assert.deepEqual(await blob.look(), { state: 'open', reachedBytes: 5, sizeBytes: undefined })
    await writeFile(join(place.ingest, 'data'), bytes)
    await rename(join(place.ingest, 'data'), place.blob)
    assert.equal((await blob.look()).state, 'done')
  })

  it('is skipped if it is invalid or has another digest', async () => {
    await using place = await folder()
    await writeFile(join(place.root, 'ingest', 'note'), 'x')
    await mkdir(join(place.root, 'ingest', 'a'.repeat(64)))
    const other = `sha256:${'0'.repeat(64)}` as Digest
    assert.equal(await place.reader.openGrowing?.(other), undefined)
    assert.ok(await place.reader.openGrowing?.(digest))
  })
})

describe('a watched download', () => {
  /** Watches with frozen intervals, so that only an event can report a change. */
  async function watched(context: TestContext, reader: BlobReader) {
    context.mock.timers.enable({ apis: ['setInterval'] })
    const blob = await opened(reader)
    const seen: Awaited<ReturnType<GrowingBlob['look']>>[] = []
    const unwatch = blob.watch?.(() => void blob.look().then((look) => seen.push(look), String))
    await eventually(() => seen.length > 0)
    return { blob, seen, unwatch }
  }

  it('reports growth and the commit without polling', async (context) => {
    await using place = await folder()
    const { seen } = await watched(context, place.reader)
    await writeFile(join(place.ingest, 'data'), bytes.subarray(5), { flag: 'a' })
    await eventually(() => seen.at(-1)?.reachedBytes === bytes.length)
    await rename(join(place.ingest, 'data'), place.blob)
    await eventually(() => seen.some(({ state }) => state === 'done'))
  })

  it('reports a cancellation that leaves the file in place', async (context) => {
    await using place = await folder()
    const stamp = join(place.ingest, 'updatedat')
    await writeFile(stamp, '')
    await utimes(stamp, 1, 1)
    const { seen } = await watched(context, place.reader)
    await writeFile(stamp, 'now')
    await eventually(() => seen.some(({ state }) => state === 'gone'))
  })

  it('is inspected again only after a change, the slow poll or the end of the watch', async (context) => {
    await using place = await folder()
    const { blob, unwatch } = await watched(context, place.reader)
    const first = await blob.look()
    assert.equal(await blob.look(), first)
    context.mock.timers.tick(2000)
    const second = await blob.look()
    assert.notEqual(second, first)
    unwatch?.()
    assert.notEqual(await blob.look(), second)
  })

  it('is polled if its directory cannot be watched, until it is closed', async (context) => {
    await using place = await folder()
    context.mock.timers.enable({ apis: ['setInterval'] })
    const blob = await opened(place.reader)
    await rename(place.ingest, `${place.ingest}-moved`)
    const changed = context.mock.fn()
    blob.watch?.(changed)
    await eventually(() => changed.mock.callCount() === 1)
    context.mock.timers.tick(100)
    assert.equal(changed.mock.callCount(), 2)
    await blob.close()
    context.mock.timers.tick(5000)
    assert.equal(changed.mock.callCount(), 2)
  })
})
