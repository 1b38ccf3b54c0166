import { createHash } from 'node:crypto'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { MirrorClient } from './mirror-client.ts'

export interface DownloadRequest {
  /** Path and query. */
  readonly path: string
  readonly digest: Digest
  /** The expected size. If undefined, the mirror's Content-Length is used. */
  readonly sizeBytes: number | undefined
  /** A description for error messages, such as `the layer sha256:…`. */
  readonly what: string
  /** Generates request IDs for later lookup in the operations API. */
  readonly nextId?: (() => string) | undefined
  /** Reads a blob of known size in ranges of this size. */
  readonly pieces?: (DownloadPace & { readonly sizeBytes: number }) | undefined
}

/** Lets a download give way to other work. No request is open while it waits. */
export interface DownloadPace {
  /** Is awaited ahead of each piece. */
  before(): Promise<void>
  /** Ends the running piece early. */
  mustPause?(): boolean
}

const pauseCheckMs = 100

/** Containerd abandons a pull after this many consecutive responses without data. */
const maxEmptyResponses = 4

/**
 * Streams a manifest or blob from the mirror. Like containerd, it resumes a truncated body with a Range
 * request. The digest is verified only after the last chunk has been yielded.
 * @throws StarlingError NOT_FOUND if the content is missing or corrupt; PEER_UNREACHABLE
 */
export async function* download(
  mirror: Pick<MirrorClient, 'ask'>,
  wanted: DownloadRequest,
): AsyncGenerator<Uint8Array> {
  const { path, digest, what, nextId, pieces } = wanted
  const hash = createHash('sha256')
  let { sizeBytes } = wanted
  let received = 0
  for (let emptyResponses = 0; ;) {
    await pieces?.before()
    // The mirror takes `bytes=0-1` for the probe of a lazy snapshotter.
    const end: number | undefined =
      pieces && sizeBytes !== undefined && sizeBytes > 2
        ? Math.min(sizeBytes, received + pieces.sizeBytes)
        : undefined
    const range = { fromByte: received, ...(end !== undefined && { lazyToByte: end - 1 }) }
    const answer = await mirror.ask({ path, method: 'GET', id: nextId?.(), ...range })
    if (!answer.ok) throw unavailable(what, answer.reason)
    const announced = received + Number(answer.headers['content-length'] ?? Number.NaN)
    sizeBytes ??= announced
    if (announced !== (end ?? sizeBytes)) {
      answer.body.destroy()
      throw unavailable(what, `expected ${end ?? sizeBytes} bytes, but the mirror reports ${announced}`)
    }
    const before = received
    let checkedMs = performance.now()
    try {
      for await (const chunk of answer.body as AsyncIterable<Buffer>) {
        received += chunk.length
        hash.update(chunk)
        yield chunk
        if (performance.now() - checkedMs < pauseCheckMs) continue
        if (pieces?.mustPause?.()) break
        checkedMs = performance.now()
      }
    } catch {
      // The body was truncated. The next iteration requests the remainder.
    }
    if (received >= sizeBytes) break
    emptyResponses = received > before ? 0 : emptyResponses + 1
    if (emptyResponses === maxEmptyResponses)
      throw unavailable(what, `the mirror sent no data in ${maxEmptyResponses} consecutive responses`)
  }
  const found = `sha256:${hash.digest('hex')}`
  if (found !== digest) throw unavailable(what, `digest mismatch: received ${found}`)
}

export function unavailable(what: string, reason: string): StarlingError {
  return new StarlingError('NOT_FOUND', `${what} is not available: ${reason}`)
}
