// The images that a node needs before Starling runs on it, and that Starling therefore cannot serve to it.

import { isDigest } from '../../base/core/digest.ts'
import { imageLabels } from '../../base/core/image-labels.ts'
import {
  formatStoredName,
  parseStoredName,
  type Reference,
  tryParseReference,
} from '../../base/core/reference.ts'
import type { ContainerdClient } from '../stores/containerd/client.ts'
import { podImages, sandboxName } from '../stores/containerd/pod-images.ts'
import type { PodName } from '../stores/containerd/pod-pins.ts'
import { criNamespace } from '../stores/containerd/timed-pins.ts'

/** RKE2 extracts containerd and the kubelet from this image. It pins only the version in use. */
const rke2Runtime = { name: /\/rke2-runtime:[^@]+$/, pin: 'io.cattle.rke2.pinned' }

export interface StartupImages {
  /** In the form of `criName`. */
  readonly names: readonly string[]
  /** The containers whose image has no known name. `POD` is the sandbox. */
  readonly unknown: readonly string[]
}

/** The name under which CRI looks up a reference: a digest replaces the tag, and the default tag is `latest`. */
export function criName(reference: Reference): string {
  return formatStoredName({ ...reference, tag: reference.digest ? undefined : (reference.tag ?? 'latest') })
}

/**
 * Reads the images of Starling's pod from containerd, which also knows the sandbox image and the changes of admission webhooks.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function readStartupImages(client: ContainerdClient, pod: PodName): Promise<StartupImages> {
  const records = await client.images(criNamespace)
  const images = await podImages(client, pod.namespace, pod.name)
  const namesOf = (digest: string | undefined) =>
    records.flatMap(({ name, target }) => (target?.digest === digest && parseStoredName(name)) || [])
  const references = new Map<string, readonly Reference[]>([[sandboxName, []]])

  // The kubelet may delete a finished init container, which leaves only its pin.
  for (const { labels, target } of records) {
    const [owner, container] = labels[imageLabels.podPin]?.split('/') ?? []
    if (owner === pod.name && container) references.set(container, namesOf(target?.digest))
  }
  for (const [container, image] of images) references.set(container, await referencesOf(client, image))

  const runtimes = records.filter(
    ({ name, labels }) => rke2Runtime.name.test(name) && labels[rke2Runtime.pin],
  )
  const names = [...[...references.values()].flat().map(criName), ...runtimes.map(({ name }) => name)]
  return {
    names: [...new Set(names)].sort(),
    unknown: [...references].flatMap(([container, found]) => (found.length === 0 ? container : [])),
  }
}

/** Before containerd 2.0, CRI reports only an image's ID, so the pod may use any of its names. */
async function referencesOf(client: ContainerdClient, image: string): Promise<Reference[]> {
  const found = isDigest(image) ? await client.criImage(image) : undefined
  const names = found === undefined ? [image] : [...found.repoTags, ...found.repoDigests]
  return names.flatMap((name) => tryParseReference(name) ?? [])
}
