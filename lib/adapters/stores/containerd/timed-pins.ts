/**
 * The pins of `starling spread`. Each is an image record of its own, because a CRI pull replaces the labels of every name that it
 * touches. CRI reports an image as pinned if any of its records is, so these pins are independent of an operator's.
 */

import { type Digest, digestHex, isDigest } from '../../../base/core/digest.ts'
import { imageLabels } from '../../../base/core/image-labels.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import type { ContainerdClient } from './client.ts'
import type { ImageMessage } from './protocol.ts'
import { createName, deleteName, labelName } from './records.ts'

export const criNamespace = 'k8s.io'
/** Deliberately not a valid reference, so that neither the kubelet nor the catalog lists it as a name. */
const recordPrefix = 'starling-pin@'

/** Creates a pin or extends it. A pin is never shortened. */
export async function pinImage(
  client: ContainerdClient,
  digest: Digest,
  { target }: ImageMessage,
  untilMs: number,
): Promise<void> {
  const name = recordPrefix + digestHex(digest)
  const expiryMs = Math.max(untilMs, expiryOf(await client.image(criNamespace, name)))
  const labels = {
    [imageLabels.managed]: 'managed',
    [imageLabels.pinned]: 'pinned',
    [imageLabels.pinnedUntil]: new Date(expiryMs).toISOString(),
  }
  const image = { name, target, labels }
  await createName(client, criNamespace, image)
  await labelName(client, criNamespace, image, labels)
}

/** Implements `ImagePuller.syncPins`. */
export async function syncPins(
  client: ContainerdClient,
  nowMs: number,
  state: 'active' | 'suspended',
): Promise<number | undefined> {
  let nextMs: number | undefined
  for (const image of await listPins(client)) {
    const expiryMs = expiryOf(image)
    if (expiryMs > nowMs) {
      nextMs = Math.min(nextMs ?? expiryMs, expiryMs)
      const pinned = state === 'active' ? 'pinned' : ''
      if ((image.labels[imageLabels.pinned] ?? '') !== pinned)
        await labelName(client, criNamespace, image, { [imageLabels.pinned]: pinned })
    } else await deleteName(client, criNamespace, image.name)
  }
  return nextMs
}

/** Early releases pinned an image's own names, so the first listing moves those pins to records. */
async function listPins(client: ContainerdClient): Promise<readonly ImageMessage[]> {
  const list = () => client.images(criNamespace, `labels."${imageLabels.pinnedUntil}"`)
  const pins = await list()
  const named = pins.filter(({ name }) => !name.startsWith(recordPrefix))
  for (const image of named) {
    const digest = image.target?.digest ?? ''
    if (isDigest(digest)) await pinImage(client, digest, image, expiryOf(image))
    // An import may have taken over the pin of the name.
    const pin =
      imageLabels.ownPin in image.labels ? { [imageLabels.ownPin]: 'true' } : { [imageLabels.pinned]: '' }
    await labelName(client, criNamespace, image, { ...pin, [imageLabels.pinnedUntil]: '' })
  }
  return named.length === 0 ? pins : list()
}

/** Ends all pins, as if they had expired. */
export async function releaseTimedPins(client: ContainerdClient): Promise<void> {
  await syncPins(client, Number.POSITIVE_INFINITY, 'suspended')
}

/**
 * Records the existing pins before a CRI pull erases them.
 * @returns a function that restores them on the records of the pulled digest
 */
export async function savePins(client: ContainerdClient): Promise<(digest: Digest) => Promise<void>> {
  const pinned = await client.images(criNamespace, `labels."${imageLabels.pinned}"`)
  return async (digest) => {
    for (const image of await client.images(criNamespace, `target.digest==${digest}`)) {
      const before = pinned.find(({ name }) => name === image.name)
      if (before === undefined || imageLabels.pinned in image.labels || image.name.startsWith(recordPrefix))
        continue
      await labelName(client, criNamespace, image, { ...before.labels, ...outdatedLabels(before, digest) })
    }
  }
}

/** The label changes for a name that will point to `digest`. A different image did not come from the same archive. */
export function outdatedLabels(image: ImageMessage, digest: Digest): Labels {
  return image.target?.digest === digest ? {} : { [imageLabels.importedFrom]: '' }
}

function expiryOf(image: ImageMessage | undefined): number {
  return Date.parse(image?.labels[imageLabels.pinnedUntil] ?? '') || 0
}
