import { join } from 'node:path'
import { LayoutWriter } from '../../../lib/adapters/stores/oci-layout/writer.ts'
import type { TestImage } from '../oci-image.ts'
import type { ClusterNode } from './node-process.ts'

/** Adds a named image to a node's OCI layout. A running node detects it automatically. */
export async function putImage(
  node: Pick<ClusterNode, 'dir'>,
  name: string,
  image: TestImage,
): Promise<void> {
  const writer = await LayoutWriter.open(join(node.dir, 'oci'))
  for (const [digest, blob] of image.blobs) await writer.addBlob(blob.bytes(), digest)
  await writer.putImages([{ name, descriptor: image.root }])
}
