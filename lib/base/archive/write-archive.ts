import { pack } from 'tar-stream'
import { digestHex } from '../core/digest.ts'
import type { ImageTarget } from '../core/image-writer.ts'
import { mediaTypes } from '../core/media-types.ts'
import type { Platform } from '../core/platform.ts'
import { encodeJson, formatDescriptor } from './documents.ts'

/** One platform of an image. */
export interface ArchiveImage {
  /** Fully qualified, with either a tag or a digest. */
  readonly name: string
  /** Further names of the same image. */
  readonly aliases?: readonly string[]
  /** Undefined if the image declares none. */
  readonly platform?: Platform | undefined
  readonly root: ImageTarget
  readonly config: ImageTarget
  readonly layers: readonly ImageTarget[]
  /** The blobs to write, including the manifests. */
  readonly blobs: readonly ImageTarget[]
  /** Must throw if the data does not match the descriptor. */
  read(blob: ImageTarget): AsyncIterable<Uint8Array>
}

const pathOf = ({ digest }: ImageTarget) => `blobs/sha256/${digestHex(digest)}`

/**
 * Streams an OCI image layout as a tar archive. The same images produce the same bytes. The names follow the blobs, so a truncated
 * archive imports no incomplete image.
 */
export async function* writeArchive(images: readonly ArchiveImage[]): AsyncGenerator<Uint8Array> {
  const archive = pack()

  async function add(name: string, size: number, data: AsyncIterable<Uint8Array> | Iterable<Uint8Array>) {
    const ended = Promise.withResolvers<void>()
    let isClosed = false
    let resume = () => {}
    const entry = archive.entry({ name, size, mode: 0o644, mtime: new Date(0) }, () => {
      isClosed = true
      resume()
      ended.resolve()
    })
    entry.on('error', (error) => archive.destroy(error))
    for await (const chunk of data) {
      if (isClosed) return
      if (entry.write(chunk)) continue
      await new Promise<void>((resolve) => {
        resume = resolve
        entry.once('drain', resolve)
      })
    }
    entry.end()
    await ended.promise
  }

  async function addAll(): Promise<void> {
    const written = new Set<string>()
    for (const image of images) {
      for (const blob of image.blobs) {
        if (!written.has(blob.digest)) await add(pathOf(blob), blob.sizeBytes, image.read(blob))
        written.add(blob.digest)
      }
    }
    for (const [name, document] of Object.entries(documentsOf(images))) {
      const bytes = encodeJson(document)
      await add(name, bytes.length, [bytes])
    }
    archive.finalize()
  }

  addAll().catch((error: Error) => archive.destroy(error))
  yield* archive
}

const namesOf = ({ name, aliases = [] }: ArchiveImage) => [name, ...aliases]

function documentsOf(images: readonly ArchiveImage[]) {
  return {
    'index.json': {
      schemaVersion: 2,
      mediaType: mediaTypes.ociIndex,
      manifests: images.flatMap((image) =>
        namesOf(image).map((name) => ({
          ...formatDescriptor(image.root),
          annotations: { 'io.containerd.image.name': name, 'org.opencontainers.image.ref.name': name },
        })),
      ),
    },
    // The format of `docker save`, in which RKE2 looks for its runtime image.
    'manifest.json': images.map((image) => ({
      Config: pathOf(image.config),
      RepoTags: namesOf(image).filter((name) => !name.includes('@')),
      Layers: image.layers.map(pathOf),
    })),
    // The kubectl plugin recognizes a complete archive by this last entry.
    'oci-layout': { imageLayoutVersion: '1.0.0' },
  }
}
