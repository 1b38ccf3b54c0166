// Releases what a stopped node holds in containerd, except its imports.

import { resolve } from 'node:path'
import { ContainerdClient } from '../adapters/stores/containerd/client.ts'
import { deleteAllCopies } from '../adapters/stores/containerd/kept-copies.ts'
import { LayerReferences } from '../adapters/stores/containerd/layer-references.ts'
import { releasePodPins } from '../adapters/stores/containerd/pod-pins.ts'
import { releasePrefetches } from '../adapters/stores/containerd/prefetch-leases.ts'
import { releaseTimedPins } from '../adapters/stores/containerd/timed-pins.ts'

/**
 * Ends the pins of Starling's pod and of pre-pulls, and deletes the prefetches, the kept copies and the retained layers.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function releaseImages(socket: string): Promise<void> {
  using client = new ContainerdClient(resolve(socket))
  await releasePodPins(client)
  await releaseTimedPins(client)
  await releasePrefetches(client)
  await deleteAllCopies(client)
  await releaseLayers(socket)
}

/** Removes the labels of `retainLayers`. @throws StarlingError STORE_UNAVAILABLE */
export async function releaseLayers(socket: string): Promise<void> {
  using references = new LayerReferences(resolve(socket))
  await references.release()
}
