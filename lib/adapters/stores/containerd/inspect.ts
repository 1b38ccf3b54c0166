import { forEachBounded } from '../../../base/core/bounded.ts'
import type { StoreBlob } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { type FindNode, treeBounds } from '../../../base/core/image-tree.ts'
import { keptNamespace } from '../../../base/core/kept-image.ts'
import { fileSize } from '../content-folder.ts'
import type { ContentInfo } from './client.ts'
import type { SessionContext } from './context.ts'
import { type BlobLabels, originOf } from './labels.ts'
import { manifestNode } from './manifests.ts'
import { findMasked, maskBytes, unmask } from './masked-blobs.ts'

/**
 * A blob's current state, or undefined if it is absent. `unknown` means that the file exists without a record in a
 * configured namespace: it belongs to another namespace or is being committed.
 */
export type Inspected = StoreBlob | 'unknown' | undefined

type BlobRecord = ContentInfo & { readonly namespace: string; readonly storedAs?: Digest }

/** A filtered listing makes containerd scan the namespace. Scanning this many blobs costs about as much as one call. */
const scannedPerCall = 200
/** A listing is a stream, which costs about as much as this many plain calls. */
const callsPerListing = 2
const maxBatch = 128
const concurrency = 16

/** Inspects a batch of blobs, with one API call per namespace where that is cheaper than a call for each. */
export async function inspectBlobs(
  context: SessionContext,
  digests: readonly Digest[],
): Promise<Map<Digest, Inspected>> {
  const inspected = new Map<Digest, Inspected>()
  await forEachBounded(await readRecords(context, digests), concurrency, async ([digest, records]) => {
    inspected.set(digest, await compareWithFile(context, digest, records))
  })
  return inspected
}

/** Returns each blob's records, one for each namespace that has it. */
async function readRecords(
  { client, namespaces, unused, view, masks }: SessionContext,
  digests: readonly Digest[],
): Promise<Map<Digest, BlobRecord[]>> {
  const records = new Map<Digest, BlobRecord[]>(digests.map((digest) => [digest, []]))
  const isListingCheaper = digests.length > callsPerListing + view.blobs.size / scannedPerCall
  const filters = digests.map((digest) => `digest=="${digest}"`)
  for (const namespace of namespaces) {
    if (unused.has(namespace)) continue
    const add = (info: ContentInfo | undefined): void =>
      void (info && !unmask(namespace, info) && records.get(info.digest)?.push({ ...info, namespace }))
    if (isListingCheaper) for await (const info of client.contents(namespace, filters)) add(info)
    else await forEachBounded(digests, concurrency, (one) => client.contentInfo(namespace, one).then(add))
  }
  if (unused.has(keptNamespace)) return records
  const absent = new Set(digests.filter((digest) => records.get(digest)?.length === 0))
  for (const info of await findMasked(client, [...absent])) {
    masks.add(info)
    absent.delete(info.digest)
    records.set(info.digest, [{ namespace: keptNamespace, ...info }])
  }
  for (const digest of absent) masks.delete(digest)
  return records
}

async function compareWithFile(
  context: SessionContext,
  digest: Digest,
  records: readonly BlobRecord[],
): Promise<Inspected> {
  let found: (BlobLabels & Pick<StoreBlob, 'sizeBytes'>) | undefined
  for (const { namespace, sizeBytes, labels } of records)
    found = { sizeBytes, ...originOf(namespace, labels, found, context.filter) }
  const storedAs = records[0]?.storedAs
  if (context.contentPath !== undefined) {
    const size = await fileSize(context.contentPath, storedAs ?? digest)
    if (size === undefined) return undefined
    if (found === undefined) return 'unknown'
    if (size !== found.sizeBytes + (storedAs ? maskBytes : 0)) {
      context.metrics.count('starling_store_skipped_total', { reason: 'wrong-size' })
      return undefined
    }
  }
  if (found === undefined) return undefined
  const parsed = context.manifests.get(digest)
  return {
    digest,
    ...found,
    ...(storedAs && { isMasked: true }),
    children: parsed === undefined || parsed === 'other' ? undefined : parsed.children,
  }
}

/** Returns a lookup function for `walkImage`. The first lookup of a manifest's child inspects its siblings in the same batch. */
export function inspectNode(context: SessionContext): FindNode {
  const batches = new Map<Digest, () => Promise<Map<Digest, Inspected>>>()

  function addBatch(digests: readonly Digest[]): void {
    let inspected: Promise<Map<Digest, Inspected>> | undefined
    const inspect = () => {
      inspected ??= inspectBlobs(context, digests)
      return inspected
    }
    for (const digest of digests) batches.set(digest, inspect)
  }

  return async (digest, manifest) => {
    const blob = (await (batches.get(digest)?.() ?? inspectBlobs(context, [digest]))).get(digest)
    if (blob === undefined || blob === 'unknown') return undefined
    if (!manifest) return { blob, index: false }
    const node = await manifestNode(context, blob)
    const unseen = (node?.blob.children ?? []).filter((child) => !batches.has(child))
    // The walk never looks up more than `maxDigests` blobs, so further children need no batch.
    const children = unseen.slice(0, treeBounds.maxDigests - batches.size)
    for (let first = 0; first < children.length; first += maxBatch)
      addBatch(children.slice(first, first + maxBatch))
    return node
  }
}
