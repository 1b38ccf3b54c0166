import { mediaTypes } from '../../lib/base/core/media-types.ts'
import { bytesBlob, type TestBlob, type TestImage } from './oci-image.ts'

export const bytesOf = async ({ bytes }: TestBlob) => Buffer.concat(await Array.fromAsync(bytes()))

/** An image, with any further fields of its entry, such as `platform` and `data`. */
export type IndexedImage = readonly [image: TestImage, fields?: object]

export async function indexOf(...entries: readonly IndexedImage[]): Promise<TestImage> {
  const manifests = entries.map(([{ root }, fields]) => ({ ...root, ...fields }))
  const document = { schemaVersion: 2, mediaType: mediaTypes.ociIndex, manifests }
  const index = await bytesBlob(mediaTypes.ociIndex, Buffer.from(JSON.stringify(document)))
  const blobs = new Map(entries.flatMap(([image]) => [...image.blobs]))
  return { root: index.descriptor, blobs: blobs.set(index.descriptor.digest, index) }
}

/** The field with which a descriptor embeds an image's root. */
export async function embedded({ root, blobs }: TestImage): Promise<{ data: string }> {
  const blob = blobs.get(root.digest)
  if (blob === undefined) throw new Error('the image lacks its root')
  return { data: (await bytesOf(blob)).toString('base64') }
}
