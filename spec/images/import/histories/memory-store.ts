import { hash } from 'node:crypto'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { imageLabels } from '../../../../lib/base/core/image-labels.ts'
import type { ImageWriter, LabelledImage, Labels } from '../../../../lib/base/core/image-writer.ts'
import { parseManifest } from '../../../../lib/base/core/manifest.ts'

/** Containerd's names, labels and garbage collection. */
export class MemoryStore {
  readonly blobs = new Map<Digest, Uint8Array>()
  readonly images = new Map<string, LabelledImage>()

  name(name: string, target: Digest, labels: Labels = {}, archiveName?: string): void {
    this.images.set(name, { namespace: '', name, target, labels, ...(archiveName && { archiveName }) })
  }

  /** The digest of a manifest's configuration. */
  idOf(digest: Digest): Digest {
    return JSON.parse(String(this.blobs.get(digest))).config.digest
  }

  partsOf(digest: Digest): Digest[] {
    const bytes = this.blobs.get(digest)
    return [digest, ...((bytes && parseManifest(bytes))?.children ?? [])]
  }

  has(digest: Digest | undefined): boolean {
    return digest !== undefined && this.partsOf(digest).every((part) => this.blobs.has(part))
  }

  /** @param label by default, only the pin of an import counts */
  isPinned(digest: Digest, label: string = imageLabels.importRecord): boolean {
    return this.images.values().some(({ target, labels }) => target === digest && label in labels)
  }

  remove(names: readonly string[]): void {
    for (const name of names) this.images.delete(name)
    const used = new Set(this.images.values().flatMap(({ target }) => this.partsOf(target)))
    for (const digest of this.blobs.keys()) if (!used.has(digest)) this.blobs.delete(digest)
  }

  /** The kubelet deletes every image without a pinned name. */
  collect(): void {
    this.remove(
      [...this.images.values()].flatMap(({ name, target }) =>
        this.isPinned(target, imageLabels.pinned) ? [] : name,
      ),
    )
  }

  readonly writer: ImageWriter = {
    kind: 'containerd',
    begin: async () => {
      const leased = new Map<Digest, Uint8Array>()
      const read = (digest: Digest) => leased.get(digest) ?? this.blobs.get(digest)
      return {
        async addBlob(source) {
          const bytes = Buffer.concat(await Array.fromAsync(source))
          const digest = `sha256:${hash('sha256', bytes)}` as Digest
          leased.set(digest, bytes)
          return { digest, sizeBytes: bytes.length }
        },
        sizeOf: async (digest) => read(digest)?.length,
        readSmall: async (digest) => read(digest),
        publish: async (_, images) => {
          for (const [digest, bytes] of leased) this.blobs.set(digest, bytes)
          for (const { name, target, labels } of images)
            this.name(name, target.digest, { ...this.images.get(name)?.labels, ...labels })
        },
        close: async () => {},
      }
    },
    images: async () => [...this.images.values()],
    labelImage: async (name, changes) => {
      const image = this.images.get(name)
      const labels = Object.entries({ ...image?.labels, ...changes }).filter(([, value]) => value)
      if (image !== undefined)
        this.name(name, image.target, Object.fromEntries(labels) as Labels, image.archiveName)
      return image !== undefined
    },
    removeImages: async (names) => this.remove(names),
    hasSource: async () => false,
    labelBlob: async () => {},
    sizeOf: async (digest) => this.blobs.get(digest)?.length,
    readSmall: async (digest) => this.blobs.get(digest),
    close: async () => {},
  }
}
