import type { ImagePullView } from '../../base/core/activity-view.ts'
import { layerSources } from '../../base/core/api/pulls.ts'
import type { Field, FieldWriter } from '../../base/core/wire.ts'

export type ImagePull = Omit<ImagePullView, 'node'>
export type PulledLayer = ImagePull['layers'][number]

export const maxPullsPerNode = 16
export const maxPullLayers = 128
export const maxPullsSizeBytes = 2 ** 20

/** An image and a layer use the same numbers. A size of 0 is unknown. */
const field = { name: 1, bytes: 2, sizeBytes: 3, layer: 4, source: 5, from: 6 } as const

export function writePull(writer: FieldWriter, pull: ImagePull): void {
  writer
    .string(field.name, pull.image)
    .uint(field.bytes, pull.bytes)
    .uint(field.sizeBytes, pull.sizeBytes ?? 0)
  writer.messages(field.layer, pull.layers, (entry, { digest, bytes, sizeBytes, source, from }) => {
    entry
      .string(field.name, digest)
      .uint(field.bytes, bytes)
      .uint(field.sizeBytes, sizeBytes ?? 0)
    entry.uint(field.source, layerSources.indexOf(source)).strings(field.from, from)
  })
}

/** @throws StarlingError WIRE_MALFORMED */
export function readPull(entry: Field): ImagePull {
  const pull = { image: '', bytes: 0, sizeBytes: 0, layers: [] as PulledLayer[] }
  entry.fields(maxPullsSizeBytes, (part) => {
    if (part.number === field.name) pull.image = part.string()
    else if (part.number === field.bytes) pull.bytes = part.uint()
    else if (part.number === field.sizeBytes) pull.sizeBytes = part.uint()
    else if (part.number === field.layer && pull.layers.length < maxPullLayers)
      pull.layers.push(readLayer(part))
  })
  return { ...pull, sizeBytes: pull.sizeBytes || null }
}

function readLayer(entry: Field): PulledLayer {
  const layer = { digest: '', bytes: 0, sizeBytes: 0, source: 0, from: [] as string[] }
  entry.fields(maxPullsSizeBytes, (part) => {
    if (part.number === field.name) layer.digest = part.string()
    else if (part.number === field.bytes) layer.bytes = part.uint()
    else if (part.number === field.sizeBytes) layer.sizeBytes = part.uint()
    else if (part.number === field.source) layer.source = part.uint()
    else if (part.number === field.from) layer.from.push(part.string())
  })
  return { ...layer, sizeBytes: layer.sizeBytes || null, source: layerSources[layer.source] ?? 'waiting' }
}
