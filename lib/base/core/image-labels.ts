import type { Labels } from './image-writer.ts'
import type { Reference } from './reference.ts'

/** Labels of images in containerd; an OCI layout has them as annotations of its index. */
export const imageLabels = {
  /** Protects an image from the kubelet's garbage collection (CRI, `Image.pinned`). */
  pinned: 'io.cri-containerd.pinned',
  /** Makes an image visible to CRI. */
  managed: 'io.cri-containerd.image',
  /** Marks Starling's own pin. Its value is `foreignPin` if the image was already pinned. */
  ownPin: 'starling.io/pinned',
  /** The expiry of a pre-pull's pin, in ISO 8601. */
  pinnedUntil: 'starling.io/pinned-until',
  /** Marks the pin of an image that Starling's own pod needs. Its value is `POD/CONTAINER`. */
  podPin: 'starling.io/pod-pin',
  /** The file that the image was imported from. It outlasts the pin. */
  importedFrom: 'starling.io/imported-from',
  /** An `ImportRecord` as JSON. */
  importRecord: 'starling.io/import-record',
  /** The tag that pointed to this image until an import replaced it. */
  formerName: 'starling.io/former-name',
} as const

const maxSourceLength = 1024

/** The labels of every imported name. */
export function importedLabels(importedFrom: string): Labels {
  return {
    [imageLabels.managed]: 'managed',
    [imageLabels.importedFrom]: importedFrom.slice(-maxSourceLength),
  }
}

/** The labels of an imported name that also pins its image. */
export function pinnedLabels(importedFrom: string): Labels {
  return { [imageLabels.pinned]: 'pinned', [imageLabels.ownPin]: 'true', ...importedLabels(importedFrom) }
}

/** Whether Starling imported the image from an archive, and not from a reference list. */
export function isFromArchive(labels: Labels): boolean {
  const file = labels[imageLabels.importedFrom] ?? ''
  return file !== '' && !/\.txt$/i.test(file)
}

const foreignPin = 'beside another'

/** Merges an import's labels with existing ones, recording any pin that is not Starling's. */
export function mergeImportLabels(labels: Labels, before: Labels): Labels {
  const isForeign = before[imageLabels.pinned] === 'pinned' && before[imageLabels.ownPin] !== 'true'
  return isForeign && imageLabels.ownPin in labels ? { ...labels, [imageLabels.ownPin]: foreignPin } : labels
}

/** The label changes that remove Starling's pin. */
export const unpinned = { [imageLabels.pinned]: undefined, [imageLabels.ownPin]: undefined } as const

/** Whether another tool has pinned the image. K3s has its own label, so its later pins are detected too. */
export const isPinnedByOthers = (labels: Labels): boolean =>
  labels[imageLabels.ownPin] === foreignPin ||
  Object.entries(labels).some(([key, value]) => /^io\.cattle\..+\.pinned$/.test(key) && value === 'pinned')

/** A registry's name as source labels have it. */
export const withoutPort = (registry: string): string => registry.replace(/:\d+$/, '')

export const sourcePrefix = 'containerd.io/distribution.source.'

/** The key of containerd's distribution source label, which omits the registry's port. */
export function sourceLabel(reference: Reference): readonly [key: string, repository: string] {
  const host = withoutPort(reference.registry)
  return [sourcePrefix + host, reference.repository]
}

/** The limit for a label's key and value together. A longer label fails containerd's entire write. */
const maxLabelBytes = 4096

/** Merges two repository lists as containerd does, dropping entries that exceed the label size. */
export function mergeSourceLabel(key: string, before: string | undefined, added: string): string {
  const repositories = new Set([...(before ?? '').split(','), ...added.split(',')].filter(Boolean))
  let [label, sizeBytes] = ['', Buffer.byteLength(key)]
  for (const repository of repositories) {
    const part = label === '' ? repository : `,${repository}`
    sizeBytes += Buffer.byteLength(part)
    if (sizeBytes > maxLabelBytes) break
    label += part
  }
  return label
}

export const expiryLabel = 'containerd.io/gc.expire'

/** Lets containerd delete a lease by itself, and from 2.0 a name. The default of one day cleans up after an interrupted operation. */
export function expiring(fromMs: number, afterMs = 86_400_000): Labels {
  return { [expiryLabel]: new Date(fromMs + afterMs).toISOString() }
}
