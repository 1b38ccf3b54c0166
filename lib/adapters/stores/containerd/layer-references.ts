// With `discard_unpacked_layers`, CRI only omits the labels through which a manifest refers to its layers. Starling adds such labels
// under its own suffix, so the layers live as long as the manifest.

import { type Digest, digestHex } from '../../../base/core/digest.ts'
import { expiring } from '../../../base/core/image-labels.ts'
import type { Labels } from '../../../base/core/image-writer.ts'
import { keptNamespace } from '../../../base/core/kept-image.ts'
import { parseManifest } from '../../../base/core/manifest.ts'
import { shareBlob } from './blob-write.ts'
import { ContainerdClient, type ContentInfo, ignoring, isNotFound } from './client.ts'
import { collectGarbage } from './image-writer.ts'
import { readSmallBlob } from './manifests.ts'
import { holdLease, maskOf } from './records.ts'
import { criNamespace } from './timed-pins.ts'

const configLabel = 'containerd.io/gc.ref.content.config'
const ownPrefix = 'containerd.io/gc.ref.content.starling.'
const layerPrefixes = ['containerd.io/gc.ref.content.l.', ownPrefix]

/** Selects the manifests that refer to no layer. Only a regular expression matches an absent label. */
const unreferencedFilter = [
  `labels."${configLabel}"`,
  ...layerPrefixes.map((prefix) => `labels."${prefix}0"~="^$"`),
].join()

const referencedLayers = ({ labels }: ContentInfo) =>
  Object.entries(labels).flatMap(([key, layer]) =>
    layerPrefixes.some((prefix) => key.startsWith(prefix)) ? layer : [],
  )

/** Containerd writes all of a manifest's references in one update, so this is false for every pull that keeps its layers. */
export const lacksReferences = (info: ContentInfo) =>
  configLabel in info.labels && referencedLayers(info).length === 0

/** Starling's references from CRI's manifests to their layers. Each method can be repeated, and throws StarlingError STORE_UNAVAILABLE. */
export class LayerReferences {
  readonly #client: ContainerdClient

  constructor(socket: string) {
    this.#client = new ContainerdClient(socket)
  }

  /** Rejects the pending calls. */
  [Symbol.dispose](): void {
    this.#client.close()
  }

  /**
   * Retains the layers of the manifests that list a blob. Containerd stores a manifest before it requests any blob of it.
   * @returns the layers to which these manifests now refer
   */
  async retainWith(blob: Digest): Promise<string[]> {
    const filters = [unreferencedFilter, `labels."${configLabel}"=="${blob}"`]
    const found = await Array.fromAsync(this.#client.contents(criNamespace, filters))
    const configured = found.filter(({ labels }) => labels[configLabel] === blob)
    const retained = configured.flatMap(referencedLayers)
    for (const manifest of (configured.length > 0 ? configured : found).filter(lacksReferences)) {
      const layers = await this.#layersOf(manifest)
      if (configured.length === 0 && !layers.includes(blob)) continue
      await this.#refer(manifest.digest, layers)
      retained.push(...layers)
    }
    return retained
  }

  /** Retains the layers of a manifest whose pull has ended. Ignores any other blob. */
  async retain(digest: Digest): Promise<void> {
    const manifest = await this.#client.contentInfo(criNamespace, digest)
    if (manifest === undefined || !lacksReferences(manifest)) return
    const layers = await this.#layersOf(manifest)
    await this.#refer(digest, layers)
    if (await this.#client.contentInfo(keptNamespace, digest)) await this.#restoreFromCopy(digest, layers)
  }

  /** Removes Starling's references from one manifest, or else from all, and lets containerd collect the layers. */
  async release(digest?: Digest): Promise<void> {
    const filter = [`labels."${ownPrefix}0"`, ...(digest ? [`digest=="${digest}"`] : [])].join()
    const manifests = await Array.fromAsync(this.#client.contents(criNamespace, [filter]))
    for (const { digest, labels } of manifests) {
      const own = Object.keys(labels).filter((key) => key.startsWith(ownPrefix))
      await this.#label(digest, Object.fromEntries(own.map((key) => [key, ''])))
    }
    if (manifests.length > 0) await collectGarbage(this.#client, criNamespace)
  }

  /** A pull reuses a kept copy's blobs without any request, so containerd may have dropped their records. This copies no data. */
  async #restoreFromCopy(manifest: Digest, layers: readonly Digest[]): Promise<void> {
    const lease = `starling-retain-${digestHex(manifest).slice(0, 16)}`
    await using _ = await holdLease(this.#client, criNamespace, lease, expiring(Date.now(), 600_000))
    for (const layer of layers) {
      const kept = await this.#client.contentInfo(keptNamespace, layer)
      if (kept)
        await shareBlob(this.#client, { namespace: criNamespace, lease, ref: `${lease}-${layer}` }, kept)
    }
  }

  async #layersOf({ digest, labels }: ContentInfo): Promise<Digest[]> {
    const bytes = await readSmallBlob(this.#client, criNamespace, digest)
    return ((bytes && parseManifest(bytes))?.children ?? []).filter((child) => child !== labels[configLabel])
  }

  #refer(manifest: Digest, layers: readonly Digest[]): Promise<void> {
    return this.#label(manifest, Object.fromEntries(layers.map((layer, index) => [ownPrefix + index, layer])))
  }

  async #label(digest: Digest, labels: Labels): Promise<void> {
    // An update without fields would replace all labels.
    if (Object.keys(labels).length === 0) return
    await this.#client
      .change('contentUpdate', { info: { digest, labels }, updateMask: maskOf(labels) }, criNamespace)
      .catch(ignoring(isNotFound))
  }
}
