import { buffer } from 'node:stream/consumers'
import type { StoreBlob, StoreChange, StoreImage } from '../../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { type KeptCopy, keptName, keptNamespace, tagNameOf } from '../../../../lib/base/core/kept-image.ts'
import { parseManifest } from '../../../../lib/base/core/manifest.ts'
import type { PodFacts } from '../../../../lib/base/core/pods.ts'
import { keptStoreImage } from '../../../../lib/base/core/store-view.ts'
import type { TestBlob } from '../../../support/oci-image.ts'

const namespace = 'k8s.io'

/** Containerd's names, source labels and garbage collection. */
export class SimulatedStore {
  readonly images = new Map<string, StoreImage>()
  readonly blobs = new Map<Digest, StoreBlob>()
  readonly data = new Map<Digest, Uint8Array>()
  /** Layers with a snapshot. A pull neither downloads nor labels them. */
  readonly unpacked = new Set<Digest>()
  /** The names in the namespace of kept copies. */
  readonly kept = new Map<string, StoreImage>()
  isFull = false
  /** The pods of its node. */
  pods: PodFacts[] = []
  downloading: Digest | undefined
  listener = (_: StoreChange): void => {}

  readonly #nowMs: () => number

  constructor(nowMs = () => 0) {
    this.#nowMs = nowMs
  }

  snapshot(): StoreChange {
    return {
      type: 'snapshot',
      images: [...this.images.values(), ...this.kept.values()],
      blobs: [...this.blobs.values()],
    }
  }

  /** @param source `host/repository`, unless the blob is imported */
  async write({ descriptor: { digest, size }, bytes }: TestBlob, source?: string): Promise<void> {
    const known = this.blobs.get(digest)
    this.data.set(digest, await buffer(bytes()))
    const repositories = [...new Set([...(known?.repositories ?? []), ...(source ? [source] : [])])].sort()
    const sources = [...new Set(repositories.map((name) => name.replace(/\/.*/, '')))]
    const blob = {
      digest,
      sizeBytes: size,
      sources,
      children: known?.children,
      ...(sources.length > 0 && { repositories }),
    }
    this.blobs.set(digest, blob)
    // A new label causes no event.
    if (known === undefined) this.listener({ type: 'blob-put', blob })
  }

  name(
    name: string,
    { target, imported, importer }: Pick<StoreImage, 'target' | 'imported' | 'importer'>,
  ): void {
    const image = {
      namespace,
      name,
      target,
      updatedMs: this.#nowMs(),
      ...(imported && { imported }),
      ...(importer && { importer }),
    }
    this.images.set(name, image)
    this.#put(image)
  }

  keep(copy: KeptCopy, tags: readonly string[]): void {
    const names = [...tags.map((tag) => tagNameOf(copy, tag)), keptName(copy)]
    this.release(copy, names)
    for (const name of names) {
      const image = keptStoreImage(keptNamespace, name, copy)
      this.kept.set(name, image)
      this.#put(image)
    }
  }

  release(copy: KeptCopy, except: readonly string[] = []): void {
    for (const { name, kept } of this.kept.values())
      if (kept && keptName(kept) === keptName(copy) && !except.includes(name) && this.kept.delete(name))
        this.listener({ type: 'image-deleted', namespace: keptNamespace, name })
  }

  #put(image: StoreImage): void {
    const blobs = this.#treeOf(image.target).flatMap((digest) => {
      const known = this.blobs.get(digest)
      return known === undefined ? [] : [{ ...known, children: this.#childrenOf(digest) }]
    })
    for (const blob of blobs) this.blobs.set(blob.digest, blob)
    this.listener({ type: 'image-put', image, blobs })
  }

  /** Reports a blob's labels, as the poll for pushes does. */
  report(digest: Digest): void {
    const blob = this.blobs.get(digest)
    if (blob !== undefined) this.listener({ type: 'blob-put', blob })
  }

  parentsOf(digest: Digest): Digest[] {
    return [...this.data.keys().filter((parent) => this.#childrenOf(parent)?.includes(digest))]
  }

  remove(name: string): void {
    if (this.images.delete(name)) this.listener({ type: 'image-deleted', namespace, name })
  }

  deleteBlob(digest: Digest): void {
    this.data.delete(digest)
    if (this.blobs.delete(digest)) this.listener({ type: 'blob-deleted', digest })
  }

  collectGarbage(): void {
    const used = new Set(
      [...this.images.values(), ...this.kept.values()].flatMap(({ target }) => this.#treeOf(target)),
    )
    for (const digest of this.blobs.keys()) if (!used.has(digest)) this.deleteBlob(digest)
    for (const digest of this.unpacked) if (!used.has(digest)) this.unpacked.delete(digest)
  }

  #childrenOf(digest: Digest): readonly Digest[] | undefined {
    return parseManifest(this.data.get(digest) ?? new Uint8Array())?.children
  }

  #treeOf(digest: Digest): Digest[] {
    return [digest, ...(this.#childrenOf(digest) ?? []).flatMap((child) => this.#treeOf(child))]
  }
}
