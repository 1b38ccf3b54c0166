import { link, mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, digestHex } from '../../../lib/base/core/digest.ts'
import type { ClusterNode } from '../../support/cluster/node-process.ts'
import { putImage } from '../../support/cluster/put-image.ts'
import { waitHolders } from '../../support/cluster/views.ts'
import { buildArtifact } from '../../support/oci-image.ts'
import { readOnce } from '../lying/tamper.ts'

export interface SharedBlob {
  readonly digest: Digest
  readonly sizeBytes: number
  /** Path and query of the blob at any node. */
  readonly path: string
}

/** The path of a blob in a test node's store. */
export const blobFile = (node: Pick<ClusterNode, 'dir'>, digest: Digest) =>
  join(node.dir, 'oci', 'blobs', 'sha256', digestHex(digest))

/**
 * Adds one random blob to the holders, as hard links to one file. Waits until `viewers` see these holders and each
 * holder has read the blob.
 */
export async function giveBlob(
  holders: readonly ClusterNode[],
  viewers: readonly ClusterNode[],
  sizeBytes: number,
): Promise<SharedBlob> {
  const image = await buildArtifact({ seed: `shared ${sizeBytes}`, sizes: [sizeBytes] })
  const digest = [...image.blobs.values()].find(({ descriptor }) => descriptor.size === sizeBytes)?.descriptor
    .digest
  const [first, ...others] = holders
  if (digest === undefined || first === undefined) throw new Error('no blob or nobody to hold it')
  const name = `registry.test/team/shared-${sizeBytes}:1`
  await putImage(first, name, image)
  for (const other of others) {
    const file = blobFile(other, digest)
    await mkdir(dirname(file), { recursive: true })
    await link(blobFile(first, digest), file)
    await putImage(other, name, image)
  }
  await waitHolders(viewers, digest, holders, 30_000)
  const path = `/v2/team/shared/blobs/${digest}?ns=registry.test`
  for (const node of holders) await readOnce(node, path)
  return { digest, sizeBytes, path }
}
