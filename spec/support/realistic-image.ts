import { createHash } from 'node:crypto'
import type { Rng } from '../../lib/base/core/ports.ts'
import { shuffled } from '../../lib/base/core/shuffled.ts'
import { seededRng } from '../sim/random.ts'
import {
  buildImage,
  buildIndex,
  contentOf,
  type Descriptor,
  hostPlatform,
  type LayerSpec,
  type PlatformImage,
  type TestImage,
} from './oci-image.ts'
import type { TarFile } from './tar.ts'

export interface RealisticImageSpec {
  /** Equal specifications produce identical images. Different seeds share no layer. */
  readonly seed: string
  /** From 1 to 120, including the layers of `base`. By default, the seed adds 10 to 30 layers. */
  readonly layerCount?: number
  /** Approximate download size of the layers that are not in `base`. Default 8 MiB. */
  readonly sizeBytes?: number
  /** With `uneven` (the default), the largest layer holds at least 40% of the bytes and many layers are tiny. A list has each layer's weight. */
  readonly sizes?: 'uneven' | 'even' | readonly number[]
  /**
   * With `random` (the default), each layer is one incompressible file, which is cheap to generate and to unpack.
   * With `files`, each layer holds many text files that compress to about half, so unpacking has a realistic cost.
   */
  readonly content?: 'random' | 'files'
  /** An image whose layers come first, as with `FROM` in a Dockerfile. */
  readonly base?: RealisticImage
}

/** A multi-platform index. `root` is the index, and `blobs` covers every platform. */
export interface RealisticImage extends TestImage {
  /** The image for this machine's platform. */
  readonly host: PlatformImage
  /** The layers of `host`, in order. */
  readonly layers: readonly Descriptor[]
  readonly largestLayer: Descriptor
  /** Every blob that a pull on this machine downloads: layers, configuration, manifest and index. */
  readonly pulled: readonly Descriptor[]
  /** Total size of `pulled`. */
  readonly pulledBytes: number
}

const maxLayerCount = 120
const minLayerBytes = 64
/** Each uneven layer has this fraction of the size of the next larger one. */
const sizeRatio = 0.6
/** Measured size of a gzip layer of hexadecimal text, relative to the bytes that the text encodes. */
const hexGzipRatio = 1.09

/**
 * Builds an image shaped like those in public registries: many gzip layers under a multi-platform index.
 * @throws RangeError if the layer count is out of range
 */
export async function realisticImage(spec: RealisticImageSpec): Promise<RealisticImage> {
  const { seed, base, sizeBytes = 8 * 2 ** 20, sizes = 'uneven', content = 'random' } = spec
  const hash = createHash('sha256').update(seed).digest()
  const rng = seededRng(hash.readUInt32BE())
  const baseCount = base?.layers.length ?? 0
  const { layerCount = baseCount + 10 + Math.floor(rng.next() * 21) } = spec
  if (!Number.isInteger(layerCount) || layerCount <= baseCount || layerCount > maxLayerCount)
    throw new RangeError(`layerCount is ${layerCount}; use ${baseCount + 1} to ${maxLayerCount}`)

  const weights = Array.from({ length: layerCount - baseCount }, (_, rank) =>
    sizes === 'even' ? 1 : sizes === 'uneven' ? sizeRatio ** rank : (sizes[rank] ?? 0),
  )
  const totalWeight = weights.reduce((sum, weight) => sum + weight)
  const layers = shuffled(weights, rng).map((weight, index): LayerSpec => {
    const layerBytes = Math.max(minLayerBytes, Math.round((sizeBytes * weight) / totalWeight))
    if (content === 'random') return { sizeBytes: layerBytes, gzip: 'stored' }
    const directory = `opt/${hash.toString('hex', 0, 8)}/${index}`
    return { sizeBytes: layerBytes, gzip: true, files: textFiles(directory, layerBytes, rng) }
  })
  const host = await buildImage({ seed, layers, ...(base && { base: base.host }) })

  const platform = { os: 'linux', architecture: process.arch === 'arm64' ? 'amd64' : 'arm64' }
  const foreign = await buildImage({
    seed: `${seed}/foreign`,
    platform,
    layers: [{ sizeBytes: 1024, gzip: true }],
  })
  const index = await buildIndex([
    { image: foreign, platform },
    { image: host, platform: hostPlatform() },
  ])
  const pulled = [...host.layers, host.config, host.root, index.root]
  return {
    ...index,
    host,
    layers: host.layers,
    largestLayer: host.layers.reduce((largest, layer) => (layer.size > largest.size ? layer : largest)),
    pulled,
    pulledBytes: pulled.reduce((sum, { size }) => sum + size, 0),
  }
}

/** Files of 1 to 256 KiB, most of them small, that together compress to about `compressedBytes`. */
function textFiles(directory: string, compressedBytes: number, rng: Rng): TarFile[] {
  const files: TarFile[] = []
  for (let left = Math.ceil(compressedBytes / hexGzipRatio); left > 0;) {
    const sizeBytes = Math.min(left, Math.round(512 * 256 ** rng.next()))
    const name = `${directory}/${files.length >> 6}/${files.length}.txt`
    const bytes = () =>
      contentOf(name, { sizeBytes }).map((piece) => Buffer.from(Buffer.from(piece).toString('hex')))
    files.push({ name, sizeBytes: 2 * sizeBytes, bytes })
    left -= sizeBytes
  }
  return files
}
