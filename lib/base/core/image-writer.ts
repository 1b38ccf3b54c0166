import type { Digest } from './digest.ts'

export type Labels = Readonly<Record<string, string>>

/** The descriptor that an image name points to. */
export interface ImageTarget {
  readonly mediaType: string
  readonly digest: Digest
  readonly sizeBytes: number
}

export interface NewImage {
  readonly name: string
  readonly target: ImageTarget
  readonly labels: Labels
}

/** An image of the store with its labels. */
export interface LabelledImage {
  readonly namespace: string
  readonly name: string
  readonly target: Digest
  readonly labels: Labels
  /** The target's name in the archive from which containerd's own importer has loaded it. */
  readonly archiveName?: string
}

export interface StoredBlob {
  readonly digest: Digest
  readonly sizeBytes: number
}

/**
 * Writes images to a store. The caller must open only one intake at a time. All methods can throw StarlingError
 * STORE_UNAVAILABLE or DISK_FULL.
 */
export interface ImageWriter {
  readonly kind: 'containerd' | 'oci-layout'
  /** Removes the remains of an interrupted import, and starts a new one. */
  begin(): Promise<ImportTransaction>
  /** All images of the namespace that is written to. */
  images(): Promise<readonly LabelledImage[]>
  /** Sets an image's labels, removing those that are undefined. Returns false if the image does not exist. */
  labelImage(name: string, labels: Readonly<Record<string, string | undefined>>): Promise<boolean>
  /** Deletes the names that exist, and then the blobs that no other image uses. */
  removeImages(names: readonly string[]): Promise<void>
  /** Whether a blob has a distribution source label. Containerd sets one on everything that it pulls. */
  hasSource(digest: Digest): Promise<boolean>
  /** Adds labels to a blob; does nothing where it is absent, or the store has no labels. */
  labelBlob(digest: Digest, labels: Labels): Promise<void>
  sizeOf(digest: Digest): Promise<number | undefined>
  /** Reads a complete blob of at most 4 MiB; undefined if it is absent or larger. */
  readSmall(digest: Digest): Promise<Uint8Array | undefined>
  close(): Promise<void>
}

/** One import transaction. Its content is garbage-collected unless `publish` succeeds. */
export interface ImportTransaction {
  /** Stores the bytes of `source`, which is read to its end. The caller compares the digest. */
  addBlob(source: AsyncIterable<Uint8Array>): Promise<StoredBlob>
  /** Covers both this import and the store. */
  sizeOf(digest: Digest): Promise<number | undefined>
  readSmall(digest: Digest): Promise<Uint8Array | undefined>
  /** Commits the blobs with their labels, and then creates or updates the image names. */
  publish(blobs: ReadonlyMap<Digest, Labels>, images: readonly NewImage[]): Promise<void>
  /** Discards anything that was not published. */
  close(): Promise<void>
}
