import type { Digest } from '../../../../lib/base/core/digest.ts'
import {
  buildImage,
  buildIndex,
  hostPlatform,
  manifestBlob,
  type PlatformImage,
  type TestBlob,
  type TestImage,
} from '../../../support/oci-image.ts'
import { type Forgery, images, type Part } from './model.ts'

export interface Content extends TestImage {
  readonly platform: PlatformImage
  readonly parts: Readonly<Record<Part, Digest>>
}

/** An image whose registry lacks `wanted`. */
export interface ForgedImage extends TestImage {
  readonly wanted: Digest
}

/** Every second image has an index. */
export async function buildContents(seed: string): Promise<Content[]> {
  const layers = [{ sizeBytes: 2000, gzip: true }]
  const bases = await Promise.all([0, 1].map((base) => buildImage({ seed: `${seed} base ${base}`, layers })))
  return Promise.all(
    images.map(async ({ base }, index) => {
      const platform = await buildImage({
        seed: `${seed} ${index}`,
        layers,
        base: bases[base] as PlatformImage,
      })
      const [lower, top] = platform.layers.map(({ digest }) => digest) as [Digest, Digest]
      const image =
        index % 2 === 0 ? platform : await buildIndex([{ image: platform, platform: hostPlatform() }])
      const parts = { base: lower, top, config: platform.config.digest, manifest: platform.root.digest }
      return { root: image.root, blobs: image.blobs, platform, parts }
    }),
  )
}

export async function forgedImage(
  { platform }: Pick<Content, 'platform'>,
  part: Forgery['part'],
  seed: string,
): Promise<ForgedImage> {
  const { config, blobs } = await buildImage({ seed, layers: [], env: [`SEED=${seed}`] })
  const { digest, size } = (part === 'config' ? undefined : platform.layers.at(-1)) ?? platform.config
  const mediaType = `application/vnd.oci.image.layer.${part === 'foreign' ? 'nondistributable.' : ''}v1.tar+gzip`
  const { descriptor: root, bytes } = await manifestBlob({ config, layers: [{ mediaType, digest, size }] })
  const asBlob = { descriptor: { ...root, mediaType: 'application/octet-stream' }, bytes }
  return {
    root,
    wanted: digest,
    blobs: new Map([
      [root.digest, asBlob],
      [config.digest, blobs.get(config.digest) as TestBlob],
    ]),
  }
}
