// Images in Docker's "Image Manifest Version 2, Schema 2", which `docker push` has long produced.

import { mediaTypes } from '../../lib/base/core/media-types.ts'
import { bytesBlob, type Descriptor, type PlatformImage, type TestImage } from './oci-image.ts'

const configType = 'application/vnd.docker.container.image.v1+json'
const layerType = 'application/vnd.docker.image.rootfs.diff.tar.gzip'

async function withRoot(blobs: TestImage['blobs'], mediaType: string, fields: object): Promise<TestImage> {
  // Docker indents by three spaces, so a manifest that is serialized again has another digest.
  const text = JSON.stringify({ schemaVersion: 2, mediaType, ...fields }, undefined, 3)
  const root = await bytesBlob(mediaType, Buffer.from(text))
  return { root: root.descriptor, blobs: new Map(blobs).set(root.descriptor.digest, root) }
}

/** @param image its layers must be gzip files */
export function dockerImage({ root, config, layers, blobs }: PlatformImage): Promise<TestImage> {
  const content = new Map(blobs)
  content.delete(root.digest)
  return withRoot(content, mediaTypes.dockerManifest, {
    config: { ...config, mediaType: configType },
    layers: layers.map((layer) => ({ ...layer, mediaType: layerType })),
  })
}

export function dockerList(
  images: readonly { image: TestImage; platform: NonNullable<Descriptor['platform']> }[],
): Promise<TestImage> {
  return withRoot(new Map(images.flatMap(({ image }) => [...image.blobs])), mediaTypes.dockerList, {
    manifests: images.map(({ image, platform }) => ({ ...image.root, platform })),
  })
}
