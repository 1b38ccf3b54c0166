import { randomBytes } from 'node:crypto'
import { mkdir, readdir, readFile, rename, rm, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { type Digest, digestHex } from '../../../base/core/digest.ts'
import { isIndexMediaType } from '../../../base/core/image-tree.ts'
import type {
  ImageWriter,
  ImportTransaction,
  LabelledImage,
  Labels,
  NewImage,
  StoredBlob,
} from '../../../base/core/image-writer.ts'
import { parseManifest } from '../../../base/core/manifest.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'
import { layoutNamespace } from '../../../base/core/store-view.ts'
import { syncFolder } from '../../../base/system/replace-file.ts'
import { blobPath, blobsFolder } from '../content-folder.ts'
import { nameOf } from './layout.ts'
import { asStoreError, LayoutWriter, writeAtomically } from './writer.ts'

const stagePrefix = 'import-'

/**
 * Writes images into an OCI image layout, creating it if necessary. Image labels are stored as annotations in
 * index.json.
 */
export async function createLayoutImageWriter(path: string): Promise<ImageWriter> {
  const writer = await LayoutWriter.open(path)
  const sizeOf = (digest: Digest) => sizeOfFile(blobPath(path, digest))
  return {
    kind: 'oci-layout',
    async begin() {
      return asStoreError(path, async () => {
        const ingest = join(path, 'ingest')
        for (const name of await readdir(ingest))
          if (name.startsWith(stagePrefix)) await rm(join(ingest, name), { recursive: true, force: true })
        const stage = join(ingest, `${stagePrefix}${randomBytes(6).toString('hex')}`)
        await mkdir(stage)
        return new LayoutTransaction(path, stage, writer)
      })
    },
    async images() {
      const entries = await writer.entries()
      return entries.flatMap(({ digest, annotations }): LabelledImage[] => {
        const name = nameOf(annotations)
        if (name === undefined) return []
        return [{ namespace: layoutNamespace, name, target: digest, labels: annotations }]
      })
    },
    labelImage: (name, labels) => writer.annotateImage(name, labels),
    async removeImages(names) {
      if (names.length === 0) return
      const before = await usedBlobs(path, writer)
      for (const name of names) await writer.removeImage(name)
      for (const digest of before.difference(await usedBlobs(path, writer))) await writer.removeBlob(digest)
    },
    hasSource: async () => false,
    async labelBlob() {},
    sizeOf,
    readSmall: (digest) => readSmall(blobPath(path, digest)),
    async close() {},
  }
}

/**
 * Stages blobs in a separate directory until they are published, so that a crash leaves no partial import in the store.
 */
class LayoutTransaction implements ImportTransaction {
  readonly #path: string
  readonly #stage: string
  readonly #writer: LayoutWriter

  constructor(path: string, stage: string, writer: LayoutWriter) {
    this.#path = path
    this.#stage = stage
    this.#writer = writer
  }

  addBlob(source: AsyncIterable<Uint8Array>): Promise<StoredBlob> {
    return asStoreError(this.#stage, () =>
      writeAtomically(this.#stage, source, (digest) => this.#staged(digest)),
    )
  }

  async sizeOf(digest: Digest): Promise<number | undefined> {
    return (await sizeOfFile(this.#staged(digest))) ?? sizeOfFile(blobPath(this.#path, digest))
  }

  async readSmall(digest: Digest): Promise<Uint8Array | undefined> {
    return (await readSmall(this.#staged(digest))) ?? readSmall(blobPath(this.#path, digest))
  }

  publish(blobs: ReadonlyMap<Digest, Labels>, images: readonly NewImage[]): Promise<void> {
    return asStoreError(this.#path, async () => {
      for (const digest of blobs.keys()) {
        if ((await sizeOfFile(this.#staged(digest))) === undefined) continue
        await rename(this.#staged(digest), blobPath(this.#path, digest))
      }
      await syncFolder(blobsFolder(this.#path))
      await this.#writer.putImages(
        images.map(({ name, target, labels }) => ({
          name,
          descriptor: { mediaType: target.mediaType, digest: target.digest, size: target.sizeBytes },
          annotations: labels,
        })),
      )
    })
  }

  async close(): Promise<void> {
    await rm(this.#stage, { recursive: true, force: true })
  }

  #staged(digest: Digest): string {
    return join(this.#stage, digestHex(digest))
  }
}

/** The blobs that any entry of index.json leads to, with or without a name. */
async function usedBlobs(path: string, writer: LayoutWriter): Promise<Set<Digest>> {
  const manifests = new Set((await writer.entries()).map(({ digest }) => digest))
  const leaves = new Set<Digest>()
  for (const digest of manifests) {
    const bytes = await readSmall(blobPath(path, digest))
    const { mediaType = '', children = [] } = (bytes && parseManifest(bytes)) ?? {}
    for (const child of children) (isIndexMediaType(mediaType) ? manifests : leaves).add(child)
  }
  return manifests.union(leaves)
}

async function sizeOfFile(file: string): Promise<number | undefined> {
  const stats = await stat(file).catch(() => undefined)
  return stats?.isFile() === true ? stats.size : undefined
}

async function readSmall(file: string): Promise<Uint8Array | undefined> {
  const size = await sizeOfFile(file)
  return size === undefined || size > maxManifestSizeBytes ? undefined : readFile(file)
}
