import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { diskLimits } from '../../../lib/base/core/disk-space.ts'
import { lossesFile } from '../../../lib/images/copies/lost-images.ts'
import {
  admit,
  excess,
  excessForMasking,
  isDiskShort,
  type Space,
} from '../../../lib/images/keep/plan/space.ts'
import type { SizedCopy } from '../../../lib/images/keep/plan/value.ts'
import { fakeDigest, recordingLog } from '../../support/fake-cluster.ts'
import { keptCopy } from '../../support/fixtures.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const maxCopies = 20
const ample: Space = {
  maxCopies,
  disk: { sizeBytes: 1e12, freeBytes: 9e11 },
  limits: diskLimits(),
  budgetBytes: { use: 1e9, rule: 1e9 },
  fixed: new Set(),
  collectable: new Map(),
  isStored: () => true,
  hasKubelet: true,
  isUseKnown: true,
  marginMs: 10,
}

function usedAt(second: number): SizedCopy {
  const digest = fakeDigest(`${second}`)
  const copy = keptCopy({ repository: `app-${second}`, digest, lastUsedMs: 1000 * second })
  return { copy, blobs: [{ digest, sizeBytes: 1 }], role: 'last', isRunning: false, isUnsure: false }
}

const full = Array.from({ length: maxCopies }, (_, index) => usedAt(index + 1))
const newest = usedAt(maxCopies + 1)

it('a node with the maximum number of copies admits one only in place of a less valuable one', () => {
  assert.deepEqual(admit(newest, full.slice(1), ample), [])
  assert.deepEqual(admit(newest, full, ample), [usedAt(1)])
  assert.equal(admit(usedAt(0), full, ample), undefined)
})

it('a node releases only the copies beyond that number', () => {
  const none = { urgent: [], overBudget: [], pressed: [] }
  assert.deepEqual(excess(full, ample), none)
  assert.deepEqual(excess([...full, newest], ample), { ...none, overBudget: [usedAt(1)] })
})

it('a blob takes disk space once, however many copies have it, and already while it is downloaded', () => {
  // The disk has 100 bytes left for copies.
  const space = { ...ample, disk: { sizeBytes: 1000, freeBytes: 300 } }
  const withBlob = (second: number, seed: string, sizeBytes: number) => ({
    ...usedAt(second),
    blobs: [{ digest: fakeDigest(seed), sizeBytes }],
  })
  const held = [withBlob(2, 'shared', 200)]
  assert.deepEqual(admit(withBlob(1, 'shared', 200), held, space), [])
  const awaiting = { ...space, isStored: () => false }
  const [added, arriving] = [withBlob(1, 'added', 60), [withBlob(2, 'arriving', 60)]]
  assert.deepEqual([admit(added, arriving, space), admit(added, arriving, awaiting)], [[], undefined])
})

it('a loss at the limit is stored with a cause that the last release knows', async () => {
  await using dir = await tempFolder('losses')
  const { registry, repository, digest } = newest.copy
  const loss = { registry, repository, digest, tag: '1', manifest: digest, atMs: 1 }
  const losses = (['copy-limit', 'displaced'] as const).map((cause) => ({ ...loss, cause }))
  await lossesFile(dir.path, recordingLog()).save(() => losses)
  assert.doesNotMatch(await readFile(join(dir.path, 'lost-images'), 'utf8'), /copy-limit/)
  assert.deepEqual(await lossesFile(dir.path, recordingLog()).load(), losses)
})

it('a last copy that its registry cannot replace is not displaced', () => {
  const irreplaceable = full.map((one) => ({ ...one, isIrreplaceable: true }))
  assert.equal(admit(newest, irreplaceable, ample), undefined)
})

it('a disk counts as short of space only while the use of its images is known', () => {
  const tight = { ...ample, disk: { sizeBytes: 1000, freeBytes: 160 } }
  assert.deepEqual([isDiskShort([], tight), isDiskShort([], { ...tight, isUseKnown: false })], [true, false])
})

it('only second copies make way for the masking of a last one', () => {
  const tight = { ...ample, disk: { sizeBytes: 1000, freeBytes: 100 } }
  const [last, second] = [usedAt(1), { ...usedAt(2), role: 'second' } as const]
  const exposed = usedAt(3)
  assert.deepEqual(excessForMasking(exposed, 1, [last, second, exposed], tight), [second])
  assert.deepEqual(excessForMasking(exposed, 1, [last, exposed], tight), [exposed])
  const redundant = { ...exposed, role: 'second' } as const
  assert.deepEqual(excessForMasking(redundant, 1, [second, redundant], tight), [redundant])
})
