/**
 * The pins of the images that Starling's own pod needs to start. Like a timed pin, each is an image record of its own, so releasing it
 * never affects another tool's pin. It has no repository and no mark of an import, so it does not change who may pull the image.
 */

import { isDigest } from '../../../base/core/digest.ts'
import { imageLabels } from '../../../base/core/image-labels.ts'
import type { ContainerdClient } from './client.ts'
import { podImages } from './pod-images.ts'
import type { ImageMessage } from './protocol.ts'
import { createName, deleteName, labelName } from './records.ts'
import { criNamespace, savePins } from './timed-pins.ts'

/** Deliberately not a valid reference, so that neither the kubelet nor the catalog lists it as a name. */
const recordPrefix = 'starling-pod@'

export interface PodName {
  readonly namespace: string
  readonly name: string
}

/**
 * Pins the images of a pod's containers, and then releases the pins of earlier pods and builds. The containers come from CRI, because an
 * admission webhook may have replaced the images in the chart.
 * @returns the images that the kubelet would have to pull
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function pinPodImages(client: ContainerdClient, pod: PodName): Promise<string[]> {
  const images = await podImages(client, pod.namespace, pod.name)
  const pins = await listPins(client)
  const missing = new Set<string>()
  /** The name of each container's pin, by the pin's label. */
  const current = new Map<string, string>()
  for (const [container, reference] of images) {
    const target = await resolveTarget(client, reference)
    if (target == null) {
      missing.add(reference)
      continue
    }
    const [name, owner] = [
      `${recordPrefix}${container}-${target.digest.replace(':', '-')}`,
      `${pod.name}/${container}`,
    ]
    current.set(owner, name)
    const labels = {
      [imageLabels.managed]: 'managed',
      [imageLabels.pinned]: 'pinned',
      [imageLabels.podPin]: owner,
    }
    const known = pins.find((pin) => pin.name === name)?.labels
    if (Object.entries(labels).every(([key, value]) => known?.[key] === value)) continue
    // The target's annotations are omitted, because they can mark an import.
    const image = {
      name,
      labels,
      target: { mediaType: target.mediaType, digest: target.digest, size: target.size },
    }
    await createName(client, criNamespace, image)
    await labelName(client, criNamespace, image, labels)
  }
  if (current.size === 0 || missing.size > 0) return [...missing]
  // Under disk pressure the kubelet deletes finished init containers, whose images the pod still needs.
  const isNeeded = ({ name, labels: { [imageLabels.podPin]: owner = '' } }: ImageMessage) =>
    [...current.values()].includes(name) || (owner.startsWith(`${pod.name}/`) && !current.has(owner))
  for (const pin of pins) if (!isNeeded(pin)) await deleteName(client, criNamespace, pin.name)
  return []
}

/**
 * Pulls an image as the kubelet would for a pod without secrets, and keeps the pins on its other names.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function restorePodImage(
  client: ContainerdClient,
  reference: string,
  signal: AbortSignal,
): Promise<void> {
  const restorePins = await savePins(client)
  await client.criPull(reference, undefined, signal)
  const digest = (await resolveTarget(client, reference))?.digest ?? ''
  if (isDigest(digest)) await restorePins(digest)
}

/**
 * Releases the pins of all pods. The images stay until the kubelet collects them.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function releasePodPins(client: ContainerdClient): Promise<void> {
  for (const pin of await listPins(client)) await deleteName(client, criNamespace, pin.name)
}

/** Resolves a reference as the kubelet does before it starts a container. */
async function resolveTarget(
  client: ContainerdClient,
  reference: string,
): Promise<ImageMessage['target'] | undefined> {
  const found = await client.criImage(reference)
  for (const name of found ? [...found.repoTags, ...found.repoDigests, found.id] : []) {
    const target = (await client.image(criNamespace, name))?.target
    if (target) return target
  }
  return undefined
}

async function listPins(client: ContainerdClient): Promise<ImageMessage[]> {
  const images = await client.images(criNamespace, `labels."${imageLabels.podPin}"`)
  // `ctr images tag` copies labels to the new name, which belongs to its user.
  return images.filter(({ name }) => name.startsWith(recordPrefix))
}
