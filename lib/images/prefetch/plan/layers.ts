import { hash } from 'node:crypto'
import type { ChainedLayer } from '../../../adapters/stores/containerd/snapshots.ts'
import { parseDescriptor, parseJson } from '../../../base/archive/documents.ts'
import { type Digest, isDigest } from '../../../base/core/digest.ts'
import { isObject } from '../../../base/core/is-object.ts'
import { bestFor, type Platform, readPlatform } from '../../../base/core/platform.ts'

/** Overlayfs mounts about this many layers. */
const maxLayers = 128
/** Plain archives. An encrypted layer needs a key, and a foreign one is on no peer. */
const layerType =
  /^application\/vnd\.(?:oci\.image\.layer\.v1\.tar(?:\+gzip|\+zstd)?|docker\.image\.rootfs\.diff\.tar(?:\.gzip|\.zstd)?)$/

/** Pairs a manifest's layers with its configuration's diff IDs. Undefined unless they form an ordinary image for the platform. */
export function chainedLayers(
  manifestBytes: Uint8Array,
  configBytes: Uint8Array,
  platform: Platform,
): ChainedLayer[] | undefined {
  const [manifest, config] = [parseJson(manifestBytes), parseJson(configBytes)]
  if (!isObject(manifest) || !isObject(config) || !isObject(config.rootfs)) return undefined
  const [{ layers }, { type, diff_ids: diffIds }] = [manifest, config.rootfs]
  if (type !== 'layers' || !Array.isArray(layers) || !Array.isArray(diffIds)) return undefined
  if (layers.length !== diffIds.length || layers.length > maxLayers) return undefined
  if (bestFor([{ platform: readPlatform(config) }], platform) === undefined) return undefined
  const chain: ChainedLayer[] = []
  for (const [index, diffId] of diffIds.entries()) {
    const blob = parseDescriptor(layers[index])
    if (!blob || !layerType.test(blob.mediaType) || !isDigest(diffId)) return undefined
    const parentId = chain.at(-1)?.chainId
    const chainId = parentId ? (`sha256:${hash('sha256', `${parentId} ${diffId}`)}` as Digest) : diffId
    const { mediaType, digest, sizeBytes } = blob
    chain.push({ mediaType, digest, sizeBytes, diffId, chainId, parentId })
  }
  return chain
}
