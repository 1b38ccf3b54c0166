import { type Digest, digestHex } from '../../../base/core/digest.ts'
import { StarlingError } from '../../../base/core/errors.ts'
import { expiring } from '../../../base/core/image-labels.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import { writeBlob } from './blob-write.ts'
import { ContainerdClient } from './client.ts'
import { labelBlob } from './image-writer.ts'
import { holdLease } from './records.ts'

export interface LayerCopy {
  readonly digest: Digest
  /** A stored manifest that lists the layer. */
  readonly manifest: Digest
  readonly labels: Labels
  /** Must throw if the data does not match the digest. */
  readonly bytes: AsyncIterable<Uint8Array>
}

/**
 * Adds a layer to the content store. Only manifests refer to it, so containerd's garbage collection removes it with the image.
 * @throws StarlingError STORE_UNAVAILABLE, DISK_FULL, NOT_FOUND if the manifest is gone, or any error from `bytes`
 */
export async function storeLayer(
  { socket, namespaces }: { readonly socket: string; readonly namespaces: readonly string[] },
  { digest, manifest, labels, bytes }: LayerCopy,
): Promise<void> {
  using client = new ContainerdClient(socket)
  const infos = await Promise.all(namespaces.map((name) => client.contentInfo(name, manifest)))
  const namespace = namespaces.find((_, index) => infos[index] !== undefined)
  if (namespace === undefined) throw new StarlingError('NOT_FOUND', `the manifest ${manifest} was removed`)
  const lease = `starling-lazy-${digestHex(digest).slice(0, 16)}`
  await using _ = await holdLease(client, namespace, lease, expiring(Date.now()))
  // Containerd omits its own reference if it discards unpacked layers.
  const reference = { [`containerd.io/gc.ref.content.lazy.${digestHex(digest)}`]: digest }
  await labelBlob(client, namespace, manifest, reference)
  // Peers can follow a download whose ref ends with its digest.
  await writeBlob(client, { namespace, lease, ref: `starling-lazy-${digest}` }, bytes)
  await labelBlob(client, namespace, digest, labels)
}
