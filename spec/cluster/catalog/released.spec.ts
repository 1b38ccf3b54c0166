import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { peerIdFromPublicKey } from '../../../lib/base/core/peer-id.ts'
import { createEpochFile } from '../../../lib/cluster/catalog/epoch.ts'
import { applyDelta } from '../../../lib/cluster/catalog/replica/apply-delta.ts'
import { hashOrigins } from '../../../lib/cluster/catalog/replica/comparison.ts'
import { decodeDelta, encodeDelta } from '../../../lib/cluster/catalog/replica/delta.ts'
import { tagKey } from '../../../lib/cluster/catalog/replica/elements.ts'
import { readInventories } from '../../../lib/cluster/catalog/replica/read-inventories.ts'
import { createReplicaState } from '../../../lib/cluster/catalog/replica/replica-state.ts'
import { decodeAnswer, encodeAnswer } from '../../../lib/cluster/catalog/replica/sync-answer.ts'
import { decodeRequest, encodeRequest } from '../../../lib/cluster/catalog/replica/sync-request.ts'
import { readSavedFrames } from '../../../lib/cluster/catalog/saved-frames.ts'
import { recordingLog } from '../../support/fake-cluster.ts'
import { holdsReleased, releasesWith, writtenBy } from '../../support/released-fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeIdentity, registry } from './replica/support.ts'

async function withFile<T>(name: string, bytes: Uint8Array, use: (dir: string) => Promise<T>): Promise<T> {
  await using dir = await tempFolder()
  await writeFile(join(dir.path, name), bytes)
  return use(dir.path)
}

/** Checks that each delta produces its signed set hash, and that both versions hash the replica identically. */
function hashAfter(deltas: number): Uint8Array {
  const state = createReplicaState(registry, makeIdentity('gamma').peerId, 1)
  for (const { bytes } of releasesWith('catalog').flatMap((release) =>
    writtenBy(release, 'catalog', 'delta').slice(0, deltas),
  )) {
    const delta = decodeDelta(bytes)
    if (typeof delta === 'string') throw new Error(delta)
    const peerId = peerIdFromPublicKey(delta.origin)
    const outcome = applyDelta(
      state,
      state.origins.get(peerId) ?? state.origins.add(peerId)!,
      delta.checkpoint,
      delta.change,
    )
    if (outcome !== 'applied') throw new Error(outcome)
  }
  return hashOrigins(state)
}

holdsReleased('catalog', {
  delta: { read: decodeDelta, write: encodeDelta },
  request: { read: decodeRequest, write: encodeRequest },
  answer: { read: decodeAnswer, write: encodeAnswer },
  // The output of zlib may differ between Node.js versions.
  deflatedAnswer: { read: decodeAnswer },
  tagKey: { write: tagKey },
  originsHash: { write: ({ deltas }: { deltas: number }) => hashAfter(deltas) },
  catalog: {
    read: (bytes) =>
      withFile('catalog', bytes, async (dir) => {
        const [head, ...frames] = await readSavedFrames(join(dir, 'catalog'))
        const answer = decodeAnswer(head!)
        return {
          registry: answer?.kind === 'registries' ? answer.registries[0] : undefined,
          inventories: readInventories(frames),
        }
      }),
  },
  catalogEpoch: {
    read: (bytes) => withFile('catalog-epoch', bytes, (dir) => createEpochFile(dir, recordingLog()).load()),
  },
})
