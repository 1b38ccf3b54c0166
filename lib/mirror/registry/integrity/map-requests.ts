import { type ChunkMap, decodeChunkMap, maxChunkMapSizeBytes } from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { ignoreErrors } from '../../../base/core/errors.ts'
import type { Candidate, CandidatePeer } from '../../../base/core/lookup.ts'
import type { PeerBody, PeerClient } from '../peers/peer-client.ts'

/** Media type of an encoded chunk map. */
export const chunkMapType = 'application/vnd.starling.chunk-map.v1'
/** Query by which a peer asks for the map of a blob instead of the blob. */
export const chunkMapQuery = 'chunk-map=1'

export interface MapRequest {
  /** The map must verify ranges, and not only the complete blob. */
  readonly needsPieces: boolean
  /** A holder without the map may compute it. */
  readonly mayHash: boolean
}

export interface PeerQuestion {
  readonly peers: Pick<PeerClient, 'open'>
  readonly peer: CandidatePeer
  /** Path and query of the blob. */
  readonly path: string
  readonly signal: AbortSignal
}

/** A question on a new connection takes this many round trips, including slow start. */
const roundTrips = 4
/** The blob's size is only one holder's claim, so it cannot limit the map. */
const maxMapSizeBytes = maxChunkMapSizeBytes(Number.MAX_SAFE_INTEGER)

/** The time that the distance to the farthest candidate adds to a question. */
export function questionDelayMs(candidates: readonly Candidate[]): number {
  return Math.round(roundTrips * Math.max(0, ...candidates.map(({ roundTripMs = 0 }) => roundTripMs)))
}

/** Fetches a holder's chunk map. Undefined if the request fails or the map is invalid. Never rejects. */
export async function askForMap(
  question: PeerQuestion,
  digest: Digest,
  { needsPieces, mayHash }: MapRequest,
): Promise<ChunkMap | 'missing' | undefined> {
  const path = `${question.path}&${chunkMapQuery}${needsPieces ? '' : '&pieces=0'}${mayHash ? '' : '&hash=0'}`
  const bytes = await askForBytes({ ...question, path }, undefined, maxMapSizeBytes)
  if (bytes === undefined || bytes === 'missing') return bytes
  return ignoreErrors(() => decodeChunkMap(bytes, digest, needsPieces))
}

/** Fetches the bytes from `start` up to but excluding `end`. Undefined on failure. Never rejects. */
export async function askForPart(
  question: PeerQuestion,
  part: { readonly start: number; readonly end: number },
): Promise<Uint8Array | undefined> {
  const length = part.end - part.start
  if (length <= 0) return new Uint8Array()
  const bytes = await askForBytes(question, `bytes=${part.start}-${part.end - 1}`, length)
  return bytes !== 'missing' && bytes?.length === length ? bytes : undefined
}

async function askForBytes(
  question: PeerQuestion,
  range: string | undefined,
  maxSizeBytes: number,
): Promise<Uint8Array | 'missing' | undefined> {
  const { peers, peer, path, signal } = question
  const answer = await peers.open({ peer, method: 'GET', path, range, signal })
  if (!answer.ok) return undefined
  const { head, body } = answer
  const isValid = range !== undefined || head.headers['content-type'] === chunkMapType
  const isWanted = head.status === (range === undefined ? 200 : 206) && isValid
  try {
    if (head.status === 404) return 'missing'
    return isWanted && head.lengthBytes <= maxSizeBytes ? await readWhole(body) : undefined
  } catch {
    return undefined
  } finally {
    body.end()
  }
}

async function readWhole(body: PeerBody): Promise<Uint8Array> {
  const parts: Buffer[] = []
  for (let bytes = await body.read(); bytes !== undefined; bytes = await body.read()) parts.push(bytes)
  return Buffer.concat(parts)
}
