import { compareAge } from './checkpoint.ts'
import { tagPairSizeBytes } from './element-codec.ts'
import type { TagPair } from './elements.ts'
import { type IdSets, inBuckets } from './id-sets.ts'
import type { OriginEntry } from './origin-table.ts'
import { bucketsOf, type ReplicaState } from './replica-state.ts'
import { differingBuckets, shortBucketHashes } from './set-hash.ts'
import { encodeAnswer, maxSyncFrameBytes } from './sync-answer.ts'
import type { InventoryWant } from './sync-request.ts'

/** Once a response reaches this size, no further inventory is added. */
const answerBytes = 4 * 2 ** 20
const frameBytes = maxSyncFrameBytes - 256

/**
 * Generates the frames of a fetch response lazily, so that a slow reader holds only one frame in memory. An inventory
 * that changes between frames is truncated, and the reader fetches it again later.
 */
export function* serveFetch(state: ReplicaState, wants: readonly InventoryWant[]): Generator<Uint8Array> {
  let sentBytes = 0
  for (const want of wants) {
    const entry = state.origins.byShortId(want.shortId)
    const checkpoint = entry?.checkpoint
    if (entry === undefined || checkpoint === undefined || compareAge(checkpoint, want) <= 0) continue
    if (sentBytes >= answerBytes) return
    // Without the peer's hashes, it gets the complete inventory.
    const differing = () =>
      want.buckets && differingBuckets(shortBucketHashes(bucketsOf(state, entry)), want.buckets)
    const buckets = want.proofOnly ? [] : differing()
    const head = encodeAnswer({ kind: 'inventory', shortId: want.shortId, checkpoint, buckets })
    sentBytes += head.length
    const content = contentFrames(state, entry, buckets)
    yield head
    for (const frame of content) {
      sentBytes += frame.length
      yield frame
    }
  }
}

function contentFrames(
  state: ReplicaState,
  entry: OriginEntry,
  buckets: readonly number[] | undefined,
): Generator<Uint8Array> {
  const { sets } = entry
  const chosen = buckets === undefined ? sets : inBuckets(state, sets, (bucket) => buckets.includes(bucket))
  return framesOf(state, chosen, () => entry.sets === sets)
}

function* framesOf(state: ReplicaState, ids: IdSets, unchanged: () => boolean): Generator<Uint8Array> {
  const perFrame = Math.floor(frameBytes / 32)
  let digest = 0
  let tag = 0
  do {
    if (!unchanged()) return
    const end = Math.min(ids.digests.length, digest + perFrame)
    const digests = new Uint8Array((end - digest) * 32)
    const view = new DataView(digests.buffer)
    for (let offset = 0; digest < end; digest += 1, offset += 32) {
      state.digests.table.copyKey(ids.digests[digest]!, view, offset)
    }
    const tags: TagPair[] = []
    for (let remaining = frameBytes - digests.length; tag < ids.tags.length; tag += 1) {
      const pair = state.tags.pair(ids.tags[tag]!)
      remaining -= tagPairSizeBytes(pair)
      if (remaining < 0 || digest < ids.digests.length) break
      tags.push(pair)
    }
    const last = digest === ids.digests.length && tag === ids.tags.length
    yield encodeAnswer({ kind: 'elements', digests, tags, last })
  } while (digest < ids.digests.length || tag < ids.tags.length)
}
