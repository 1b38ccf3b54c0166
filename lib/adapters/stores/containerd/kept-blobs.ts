// Puts the blobs of a kept copy under its lease, each in the form that the copy requires.

import { randomBytes } from 'node:crypto'
import { forEachBounded } from '../../../base/core/bounded.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { type KeptBlob, keptNamespace as namespace } from '../../../base/core/kept-image.ts'
import { shareBlob, writeBlob } from './blob-write.ts'
import { type ContainerdClient, ignoring, isNotFound } from './client.ts'
import { collectGarbage, labelBlob } from './image-writer.ts'
import { findMasked, maskBytes, maskLabel } from './masked-blobs.ts'

type WriteTarget = Parameters<typeof writeBlob>[1]

/** With one suffix, two copies that are written concurrently still share their common layers. */
const suffix = randomBytes(maskBytes)

/** A conversion needs extra space for one layer and this much. Each collection scans the complete store, so small blobs share one. */
const maxGarbageBytes = 4 * 2 ** 20

const concurrentShares = 16

const resourceOf = ({ lease }: WriteTarget, id: Digest) => ({
  id: lease,
  resource: { id, type: 'content' } as const,
})

interface HoldOptions {
  /** The blob that the copy's names refer to. */
  readonly target: Digest
  /** Blobs of the lease may have been discarded. */
  readonly isRepair: boolean
  /** Requests a garbage collection that the conversions of many copies share. */
  readonly collectSoon: () => void
}

/**
 * A blob loses its former form only once it has the new one, so an interruption loses nothing.
 * @throws StarlingError STORE_UNAVAILABLE, DISK_FULL, or any error from `KeptBlob.read`
 */
export async function holdBlobs(
  client: ContainerdClient,
  lease: string,
  blobs: readonly KeptBlob[],
  { target, isRepair, collectSoon }: HoldOptions,
): Promise<void> {
  const leased = await client.leaseResources(namespace, lease)
  const hasMasked = !leased.isSubsetOf(new Set(blobs.map(({ digest }) => digest)))
  // This lookup scans the namespace, so it covers only the blobs whose masked form may be reused or dropped.
  const masked = await findMasked(
    client,
    blobs.flatMap(({ digest, isLocal, isMasked }) => ((isMasked ? isLocal : hasMasked) ? digest : [])),
  )
  // Local blobs come first, because the kubelet may collect them meanwhile.
  const costOf = ({ isLocal, isMasked }: KeptBlob) => (isLocal ? Number(isMasked === true) : 2)
  const writes = blobs
    .toSorted((a, b) => costOf(a) - costOf(b))
    .map((blob, index) => ({ blob, place: { namespace, lease, ref: `starling-keep-${lease}-${index}` } }))
  // On a busy node, each call waits for one of containerd's collections, so those that write no data run concurrently.
  await forEachBounded(isRepair ? [] : writes, concurrentShares, async ({ blob, place }) => {
    const isShareable = costOf(blob) === 0 && !leased.has(blob.digest)
    if (isShareable && (await shareBlob(client, place, blob))) leased.add(blob.digest)
  })
  /** The size of the dropped blobs that this call has written again. Undefined if it has dropped none. */
  let garbageBytes: number | undefined
  try {
    for (const { blob, place } of writes) {
      const maskedAs = masked.find(({ digest }) => digest === blob.digest)?.storedAs
      const [wanted, former] = blob.isMasked ? [maskedAs, blob.digest] : [blob.digest, maskedAs]
      const isHeld = wanted !== undefined && leased.has(wanted) && blob.isLocal && !isRepair
      const held = isHeld
        ? wanted
        : await (blob.isMasked ? holdMasked(client, place, blob, maskedAs) : holdPlain(client, place, blob))
      if (Object.keys(blob.labels).length > 0) await labelBlob(client, namespace, held, blob.labels)
      if (former !== undefined && leased.has(former)) {
        await client.change('leaseDrop', resourceOf(place, former), namespace)
        if (blob.isCommon) collectSoon()
        else garbageBytes = (garbageBytes ?? 0) + (wanted === undefined ? blob.sizeBytes : 0)
      }
      // The copy's names hold their target too.
      if (former === target) await deleteBlob(client, former)
      if ((garbageBytes ?? 0) < maxGarbageBytes) continue
      await collectGarbage(client, namespace)
      garbageBytes = undefined
    }
  } finally {
    if (garbageBytes !== undefined) await collectGarbage(client, namespace)
  }
}

async function holdPlain(client: ContainerdClient, place: WriteTarget, blob: KeptBlob): Promise<Digest> {
  if (!blob.isLocal || !(await shareBlob(client, place, blob))) await writeBlob(client, place, blob.read())
  return blob.digest
}

async function holdMasked(
  client: ContainerdClient,
  place: WriteTarget,
  blob: KeptBlob,
  storedAs: Digest | undefined,
): Promise<Digest> {
  if (blob.isLocal && storedAs !== undefined) {
    await client.change('leaseAdd', resourceOf(place, storedAs), namespace)
    if (await client.contentInfo(namespace, storedAs)) return storedAs
  }
  async function* withSuffix() {
    yield* blob.read()
    yield suffix
  }
  return (await writeBlob(client, place, withSuffix(), { [maskLabel]: blob.digest, ...blob.labels })).digest
}

/** Removes a blob from every kept copy, in both forms. @throws StarlingError STORE_UNAVAILABLE */
export async function discardBlob(client: ContainerdClient, digest: Digest): Promise<void> {
  for (const { storedAs } of await findMasked(client, [digest])) await deleteBlob(client, storedAs)
  await deleteBlob(client, digest)
  await collectGarbage(client, namespace)
}

async function deleteBlob(client: ContainerdClient, digest: Digest): Promise<void> {
  await client.change('contentDelete', { digest }, namespace).catch(ignoring(isNotFound))
}
