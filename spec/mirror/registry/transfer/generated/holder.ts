import { createHash } from 'node:crypto'
import { contentRange, parseRangeHeader } from '../../../../../lib/base/core/byte-range.ts'
import {
  type ChunkMap,
  ChunkMapBuilder,
  encodeChunkMap,
  isMappable,
} from '../../../../../lib/base/core/chunk-map.ts'
import type { Digest } from '../../../../../lib/base/core/digest.ts'
import { chunkMapQuery, chunkMapType } from '../../../../../lib/mirror/registry/integrity/map-requests.ts'
import type { PeerAnswer, PeerRequest } from '../../../../../lib/mirror/registry/peers/peer-client.ts'

const chunkBytes = 2 ** 17
const latencyMs = 10

export const copies = ['intact', 'empty', 'truncated', 'oversized', 'corrupt'] as const
export const behaviours = [
  'serves',
  'slow',
  'busy',
  'refuses',
  'fails',
  'unreachable',
  'silent',
  'stalls',
  'disconnects',
  'ignores ranges',
] as const

/** A holder that does not verify its own copy. */
export interface HolderPlan {
  readonly copy: (typeof copies)[number]
  readonly behaviour: (typeof behaviours)[number]
  /** Where the copy is damaged, and where a response stalls or disconnects, in percent of the blob. */
  readonly damageAt: number
  readonly stopAt: number
}

export interface TestBlob {
  readonly bytes: Buffer
  readonly digest: Digest
  readonly map: Buffer | undefined
}

export function testBlob(sizeBytes: number): TestBlob {
  const bytes = createHash('shake256', { outputLength: sizeBytes }).update('holders').digest()
  const digest = `sha256:${createHash('sha256').update(bytes).digest('hex')}` as Digest
  const builder = new ChunkMapBuilder(digest, true)
  builder.update(bytes)
  const map = isMappable(sizeBytes) ? Buffer.from(encodeChunkMap(builder.finish() as ChunkMap)) : undefined
  return { bytes, digest, map }
}

function copyOf(bytes: Buffer, { copy, damageAt }: HolderPlan): Buffer {
  const at = Math.floor((bytes.length * damageAt) / 100)
  if (copy === 'intact') return bytes
  if (copy === 'oversized') return Buffer.concat([bytes], bytes.length + at + 1)
  if (copy !== 'corrupt') return bytes.subarray(0, copy === 'empty' ? 0 : at)
  const changed = Buffer.from(bytes)
  changed[at] = (changed[at] ?? 0) ^ 1
  return changed
}

/** Resolves after the delay, or as soon as the signal aborts. */
function pause(delayMs: number, signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const end = () => {
      signal.removeEventListener('abort', end)
      resolve()
    }
    if (Number.isFinite(delayMs)) setTimeout(end, delayMs)
    signal.addEventListener('abort', end)
    if (signal.aborted) end()
  })
}

/** Responds to `PeerClient.open` according to a plan. */
export class GeneratedHolder {
  /** The responses that the client has not released. */
  readonly unreleased = new Set<PeerRequest>()
  readonly #plan: HolderPlan
  readonly #blob: TestBlob
  readonly #copy: Buffer

  constructor(plan: HolderPlan, blob: TestBlob) {
    this.#plan = plan
    this.#blob = blob
    this.#copy = copyOf(blob.bytes, plan)
  }

  async open(request: PeerRequest): Promise<PeerAnswer> {
    const { behaviour, copy } = this.#plan
    const { signal, timeoutMs = 2000 } = request
    await pause(behaviour === 'silent' ? timeoutMs : latencyMs, signal)
    if (signal.aborted) return { ok: false, outcome: 'cancelled', reason: 'cancelled' }
    if (behaviour === 'silent') return { ok: false, outcome: 'stalled', reason: 'no response' }
    if (behaviour === 'unreachable') return { ok: false, outcome: 'unreachable', reason: 'ECONNREFUSED' }
    if (behaviour === 'busy') return this.#respond(request, 429, { 'retry-after': '1' })
    if (behaviour === 'refuses' || behaviour === 'fails')
      return this.#respond(request, behaviour === 'fails' ? 500 : 404)
    if (request.path.includes(chunkMapQuery)) {
      const map = copy === 'intact' ? this.#blob.map : undefined
      return this.#respond(request, map ? 200 : 404, { 'content-type': chunkMapType }, map)
    }
    const sizeBytes = this.#copy.length
    const range = behaviour === 'ignores ranges' ? 'whole' : parseRangeHeader(request.range, sizeBytes)
    if (range === 'whole') return this.#respond(request, 200, {}, this.#copy)
    if (range === 'unsatisfiable')
      return this.#respond(request, 416, { 'content-range': contentRange(undefined, sizeBytes) })
    const bytes = this.#copy.subarray(range.start, range.end + 1)
    return this.#respond(
      request,
      206,
      { 'content-range': contentRange(range, sizeBytes) },
      bytes,
      range.start,
    )
  }

  #respond(
    request: PeerRequest,
    status: number,
    more = {},
    bytes: Buffer = Buffer.alloc(0),
    start = 0,
  ): PeerAnswer {
    const { behaviour, stopAt } = this.#plan
    const headers = {
      'docker-content-digest': this.#blob.digest,
      'content-length': String(bytes.length),
      'starling-upload': 'peers=1',
      ...more,
    }
    const stops = behaviour === 'stalls' || behaviour === 'disconnects'
    const end = stops ? Math.floor((this.#blob.bytes.length * stopAt) / 100) - start : bytes.length
    let at = 0
    const read = async () => {
      if (at === bytes.length) return undefined
      const isStalled = at >= end && behaviour === 'stalls'
      // A slow holder sends about 2 Mbit/s, and any other about 100.
      await pause(
        isStalled ? Number.POSITIVE_INFINITY : behaviour === 'slow' ? 50 * latencyMs : latencyMs,
        request.signal,
      )
      if (request.signal.aborted || at >= end) throw new Error('the connection is closed')
      const chunk = bytes.subarray(at, Math.min(at + chunkBytes, end))
      at += chunk.length
      return chunk
    }
    this.unreleased.add(request)
    const body = { read, end: () => void this.unreleased.delete(request) }
    return { ok: true, head: { status, lengthBytes: bytes.length, headers }, body }
  }
}
