import { createHash, randomBytes } from 'node:crypto'
import type { Digest } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import type { Labels, StoredBlob } from '../../../base/core/image-writer.ts'
import { TimeoutError, within } from '../../../base/system/within.ts'
import { type ContainerdClient, ignoring, isAlreadyStored, toUnavailable } from './client.ts'
import type { WriteMessage } from './protocol.ts'

const stepBytes = 2 ** 17
const stepTimeoutMs = 60_000

type WriteStream = ReturnType<ContainerdClient['write']>

/**
 * Streams a blob into containerd. It reads the next chunk while containerd writes the previous one.
 * @param options.digest spares the computation of the digest; containerd verifies it either way
 * @throws StarlingError STORE_UNAVAILABLE, DISK_FULL, or any error from `source`
 */
export async function writeBlob(
  client: ContainerdClient,
  place: { readonly namespace: string; readonly lease: string; readonly ref: string },
  source: AsyncIterable<Uint8Array>,
  labels: Labels = {},
  options: { readonly chunkBytes?: number; readonly digest?: Digest } = {},
): Promise<StoredBlob> {
  const [{ ref }, { chunkBytes = stepBytes }] = [place, options]
  const hash = createHash('sha256')
  const stream = client.write(place.namespace, place.lease)
  const answers = stream[Symbol.asyncIterator]()
  let offset = 0
  try {
    let written = Promise.resolve(await step(stream, answers, { action: 0, ref }))
    // A buffer can be reused after its acknowledgement.
    let [buffer, spare] = [new Uint8Array(chunkBytes), new Uint8Array(chunkBytes)]
    const send = async (data: Uint8Array): Promise<void> => {
      if (options.digest === undefined) hash.update(data)
      await written
      written = step(stream, answers, { action: 1, ref, offset, data })
      // The failure is thrown when it is awaited, unless the source fails first.
      written.catch(() => {})
      offset += data.length
      ;[buffer, spare] = [spare, buffer]
    }
    let filled = 0
    for await (const piece of source) {
      for (let at = 0; at < piece.length;) {
        const part = piece.subarray(at, at + chunkBytes - filled)
        buffer.set(part, filled)
        filled += part.length
        at += part.length
        if (filled < chunkBytes) continue
        await send(buffer)
        filled = 0
      }
    }
    if (filled > 0) await send(buffer.subarray(0, filled))
    await written
    const digest = options.digest ?? (`sha256:${hash.digest('hex')}` as Digest)
    // Committing an existing blob does not add it to the lease, so protect it from garbage collection explicitly.
    const resource = { id: digest, type: 'content' } as const
    await client.change('leaseAdd', { id: place.lease, resource }, place.namespace)
    const commit = { action: 2, ref, offset, total: offset, expected: digest, labels } as const
    await step(stream, answers, commit).catch(ignoring(isAlreadyStored))
    return { digest, sizeBytes: offset }
  } finally {
    stream.end()
    stream.cancel()
  }
}

/**
 * Adds a stored blob of any namespace to a lease, without copying it. Returns false if containerd lacks the data, or isolates its
 * namespaces.
 * @throws StarlingError STORE_UNAVAILABLE, DISK_FULL
 */
export async function shareBlob(
  client: ContainerdClient,
  { namespace, lease, ref: base }: Parameters<typeof writeBlob>[1],
  { digest, sizeBytes }: StoredBlob,
): Promise<boolean> {
  const expected = { ref: `${base}-shared`, total: sizeBytes, expected: digest }
  const stream = client.write(namespace, lease)
  const answers = stream[Symbol.asyncIterator]()
  try {
    const offset = await step(stream, answers, { action: 0, ...expected }).catch(ignoring(isAlreadyStored))
    // The namespace has the blob, which containerd has then added to the lease.
    if (offset === undefined) return true
    if (offset === sizeBytes) {
      await step(stream, answers, { action: 2, offset: sizeBytes, ...expected })
      return true
    }
    await closeWriter(stream, answers)
    await client.change('contentAbort', { ref: expected.ref }, namespace)
    return false
  } catch (error) {
    if (!(error instanceof StarlingError && isAlreadyStored(error.cause))) throw error
    await client.change('leaseAdd', { id: lease, resource: { id: digest, type: 'content' } }, namespace)
    return true
  } finally {
    stream.end()
    stream.cancel()
  }
}

/**
 * See `ContentStore.testWrite`. All tests use one ref, so a crash leaves at most one file. The next test replaces it, or
 * containerd expires it after a day.
 */
export async function testWrite(
  client: ContainerdClient,
  namespace: string,
  sizeBytes: number,
  timeoutMs: number,
): Promise<void> {
  const ref = 'starling-capacity-test'
  // A file system could compress zeros.
  const data = randomBytes(stepBytes)
  const stream = client.write(namespace)
  const answers = stream[Symbol.asyncIterator]()
  let isOver = false
  const write = async () => {
    for (let offset = 0; offset < sizeBytes && !isOver; offset += stepBytes)
      await step(stream, answers, { action: 1, ref, offset, data: data.subarray(0, sizeBytes - offset) })
  }
  // Even after the timeout, the abort waits for the running step, which could otherwise create the file afterwards.
  const written = write().finally(() => {
    void closeWriter(stream, answers)
      .then(() => client.change('contentAbort', { ref }, namespace))
      .catch(() => {})
  })
  await within(timeoutMs, written).catch((error) => {
    isOver = true
    throw error instanceof TimeoutError ? toUnavailable(`the write took over ${timeoutMs} ms`) : error
  })
}

/**
 * Ends the stream, and waits until containerd has closed its writer. That creates a file in the ingest's directory, so a concurrent
 * abort can fail with "directory not empty". Never rejects.
 */
async function closeWriter(stream: WriteStream, answers: AsyncIterator<unknown>): Promise<void> {
  stream.end()
  await within(stepTimeoutMs, answers.next()).catch(() => stream.cancel())
}

/** Returns the offset that containerd has reached. */
async function step(
  stream: WriteStream,
  answers: AsyncIterator<unknown>,
  message: WriteMessage,
): Promise<number> {
  const timer = setTimeout(() => stream.cancel(), stepTimeoutMs)
  try {
    stream.write(message)
    const answer = await answers.next()
    if (answer.done === true) throw new Error('the stream ended')
    return (answer.value as { offset: number }).offset
  } catch (error) {
    const unavailable = toUnavailable(error)
    if (!/no space left|disk quota/i.test(unavailable.message)) throw unavailable
    throw new StarlingError('DISK_FULL', "no disk space left in containerd's content store", {
      hint: 'free some space',
      cause: error,
    })
  } finally {
    clearTimeout(timer)
  }
}
