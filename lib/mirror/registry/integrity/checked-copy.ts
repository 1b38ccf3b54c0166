import type { FileHandle } from 'node:fs/promises'
import { setTimeout as delay } from 'node:timers/promises'
import { type ChunkMap, ChunkMapBuilder } from '../../../base/core/chunk-map.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskLimits } from '../../../base/core/disk-space.ts'
import type { CandidatePeer } from '../../../base/core/lookup.ts'
import { createUnlinkedFile } from '../../../base/system/unlinked-file.ts'
import type { PeerBody, PeerClient } from '../peers/peer-client.ts'

/** The time limit for downloading one copy. */
const copyTimeoutMs = 600_000
/** Retries after a 429 response. */
const busyRetries = 5
const busyWaitMs = 1000

/** A complete blob that matches its digest. */
export interface CheckedCopy {
  readonly map: ChunkMap
  /** Undefined if disk space was insufficient. Closing the file deletes it. */
  readonly file: FileHandle | undefined
}

export interface CopyQuestion {
  readonly peers: Pick<PeerClient, 'open'> & Partial<Pick<PeerClient, 'slabs'>>
  readonly digest: Digest
  /** Path and query of the blob. */
  readonly path: string
  /** The directory for the copy. If undefined, the data is only hashed. */
  readonly folder: string | undefined
  readonly diskLimits?: DiskLimits | undefined
  readonly signal: AbortSignal
}

/** Downloads and verifies a holder's copy of a blob. Undefined if the download fails. Never rejects. */
export async function fetchCopy(
  question: CopyQuestion,
  peer: CandidatePeer,
): Promise<CheckedCopy | 'wrong' | undefined> {
  const { peers, path } = question
  const signal = AbortSignal.any([question.signal, AbortSignal.timeout(copyTimeoutMs)])
  try {
    for (let retries = 0; ; retries++) {
      const answer = await peers.open({ peer, method: 'GET', path, signal })
      if (!answer.ok) return undefined
      const { status, lengthBytes } = answer.head
      if (status === 200) return await takeCopy(question, answer.body, lengthBytes)
      answer.body.end()
      if (status !== 429 || retries === busyRetries) return undefined
      await delay(busyWaitMs, undefined, { signal })
    }
  } catch {
    return undefined
  }
}

/** @throws Error where the body breaks off */
async function takeCopy(
  { digest, folder, diskLimits, peers }: CopyQuestion,
  body: PeerBody,
  sizeBytes: number,
): Promise<CheckedCopy | 'wrong'> {
  const builder = new ChunkMapBuilder(digest)
  let file =
    folder === undefined
      ? undefined
      : await createUnlinkedFile(folder, sizeBytes, diskLimits).catch(() => undefined)
  const drop = async (): Promise<undefined> => void (await file?.close().catch(() => {}))
  let map: ChunkMap | undefined
  try {
    for (let bytes = await body.read(); bytes !== undefined; bytes = await body.read()) {
      builder.update(bytes)
      // If the disk fills up, drop the file but keep hashing.
      await file?.writeFile(bytes).catch(async () => {
        file = await drop()
      })
      peers.slabs?.give(bytes)
    }
    map = builder.finish()
  } finally {
    body.end()
    if (map === undefined) await drop()
  }
  return map === undefined ? 'wrong' : { map, file }
}
