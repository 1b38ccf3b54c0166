import type { TypeOf } from './api/shape.ts'
import type { storeStatus } from './api/store.ts'
import type { Digest } from './digest.ts'
import type { KeptCopy } from './kept-image.ts'

/** A complete blob in the store. */
export interface StoreBlob {
  readonly digest: Digest
  readonly sizeBytes: number
  /** Registries that its `containerd.io/distribution.source.*` labels name (containerd drops the port there). */
  readonly sources: readonly string[]
  /** The repositories in the source labels, as `registry/repository` without a port. Absent if there are none. */
  readonly repositories?: readonly string[]
  /** Docker's namespace has the blob without a source label, whatever the labels in other namespaces are. */
  readonly isUnsourcedInDocker?: true
  /** Only kept copies have the blob, in a form that no pull can reuse. It belongs to no other image, even if one lists it. */
  readonly isMasked?: true
  /** Set where the blob is a manifest or an index: the digests that it names, present or not. */
  readonly children: readonly Digest[] | undefined
}

/** A named image. `name` is verbatim: `docker.io/library/alpine:3`, but also `sha256:…` (CRI). */
export interface StoreImage {
  readonly namespace: string
  readonly name: string
  readonly target: Digest
  /** The label that `parseImportRecord` reads. */
  readonly importRecord?: string
  /** Its labels show that Starling, K3s or RKE2 imported it. */
  readonly imported?: true
  /** `k3s` includes RKE2. Absent for other tools, such as `ctr`. */
  readonly importer?: 'starling' | 'k3s'
  /** When the name or its labels were last written. A new time alone causes no change. */
  readonly updatedMs?: number
  /** It came from a registry or a peer, although a pin or the lack of source labels suggests an import. */
  readonly pulled?: true
  /** It was part of an import that has been removed. */
  readonly isImportEnded?: true
  /** The name belongs to this kept copy, which no container can use. */
  readonly kept?: KeptCopy
}

/**
 * A change in a store. A `snapshot` replaces all earlier state, after a start, reconnect or audit. Only blobs that are
 * present are reported.
 */
export type StoreChange =
  | {
      readonly type: 'snapshot'
      readonly images: readonly StoreImage[]
      readonly blobs: readonly StoreBlob[]
    }
  | { readonly type: 'image-put'; readonly image: StoreImage; readonly blobs: readonly StoreBlob[] }
  | { readonly type: 'image-deleted'; readonly namespace: string; readonly name: string }
  | { readonly type: 'blob-put'; readonly blob: StoreBlob }
  | { readonly type: 'blob-deleted'; readonly digest: Digest }

export interface StoreStatus extends TypeOf<typeof storeStatus> {}

/** A blob that is open; it stays readable when the store deletes it meanwhile. */
export interface BlobHandle {
  readonly sizeBytes: number
  /** Changes whenever the file is written. Undefined for a store whose content is immutable. */
  readonly stamp?: string
  /** The file was written to after the store verified it. Undefined if the store cannot tell. */
  readonly isModified?: boolean
  /** The time from the start of the blob's download until its commit. Undefined if the store cannot tell. */
  readonly writtenInMs?: number | undefined
  /** Reads up to `target.length` bytes at `offset`; returns how many, 0 only at the end. */
  read(target: Uint8Array, offset: number): Promise<number>
  close(): Promise<void>
}

/** `open`: being written. `done`: verified and committed. `gone`: abandoned. */
export type GrowingState = 'open' | 'done' | 'gone'

/** A blob that is being downloaded into the store. Its data is an unverified prefix until it is `done`. */
export interface GrowingBlob {
  /** Wall-clock time at which the download was created or last abandoned, which identifies the current attempt. */
  readonly attemptMs?: number | undefined
  /** Returns the current progress. The size is always known once the state is `done`. */
  look(): Promise<{
    readonly state: GrowingState
    readonly reachedBytes: number
    readonly sizeBytes: number | undefined
  }>
  /**
   * Calls `changed` whenever `look` may return a different result, and at least every 2 s. Between two calls, `look`
   * performs no I/O. The watch ends with the returned function, with `close`, or when another replaces it.
   */
  watch?(changed: () => void): () => void
  /** Reads up to `target.length` bytes at `offset`; returns how many. */
  read(target: Uint8Array, offset: number): Promise<number>
  close(): Promise<void>
}

/** A download that the store has open. From containerd 2.1, it may still be waiting for a download slot. */
export interface ListedDownload {
  readonly digest: Digest
  readonly sizeBytes: number
  readonly reachedBytes: number
}

/** Reads blobs. Each worker creates its own reader from a `BlobSource`. */
export interface BlobReader {
  /** Undefined where the blob is not there. @throws StarlingError STORE_UNAVAILABLE */
  open(digest: Digest): Promise<BlobHandle | undefined>
  /**
   * Opens a blob that is being downloaded or is committed, or returns undefined. Stores that hide their downloads omit
   * this method.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  openGrowing?(digest: Digest): Promise<GrowingBlob | undefined>
  /**
   * Lists up to 256 open downloads of known size. Cancelled ones are skipped, but those of a killed process look open.
   * Never rejects.
   */
  listGrowing?(): Promise<readonly ListedDownload[]>
  close(): Promise<void>
}

/** Maps the digests of masked blobs to those of their files. `id` tells two tables apart. */
export interface MaskTable {
  readonly id: string
  readonly slots: SharedArrayBuffer
}

/** How to read blobs, as plain data that can be sent to a worker thread. */
export type BlobSource =
  | {
      readonly kind: 'containerd'
      /** The directory that contains `blobs/sha256/`, if it is known and readable. */
      readonly contentPath: string | undefined
      readonly socket: string
      readonly namespaces: readonly string[]
      readonly masks?: MaskTable
    }
  | { readonly kind: 'oci-layout'; readonly path: string }

/** This machine's images and blobs. Every implementation must pass the contract suite in spec/support. */
export interface ContentStore {
  /**
   * Starts watching, and resolves immediately even if the store is unavailable. The listener receives a snapshot first,
   * and each call is awaited before the next.
   * @param onRewritten gets a name that was written without a change, as by a pull of the build that it already has
   */
  start(
    listener: (change: StoreChange) => void | Promise<void>,
    onRewritten?: (image: StoreImage) => void,
  ): Promise<void>
  stop(): Promise<void>
  status(): StoreStatus
  /**
   * Starts a check of the store's process if one is due, and returns whether the running check is overdue. Only a caller that
   * keeps polling detects a stall, so an idle node sends no checks.
   */
  pollStalled?(): boolean
  /** The totals of the process that downloads into the store. Undefined if that process is not visible, as in a pod. */
  cpuTimes?(): CpuTimes | undefined
  /**
   * Writes this much data the way a download does, and discards it. It tests the speed of the store.
   * @throws StarlingError STORE_UNAVAILABLE, also after the timeout, or DISK_FULL
   */
  testWrite?(sizeBytes: number, timeoutMs: number): Promise<void>
  /**
   * The stored blobs through which a pull has reached this digest as a manifest or index. The result includes running pulls.
   * @throws StarlingError STORE_UNAVAILABLE
   */
  manifestParents?(digest: Digest): Promise<readonly Digest[]>
  /**
   * Rescans the store, and reports a snapshot if anything differs.
   * @param isRoutine nothing suggests a missed change, so the store may check only the files of its kept copies
   */
  audit(isRoutine?: boolean): Promise<void>
  /** The reader follows the changes of `source`, so a caller may keep it. */
  reader(): BlobReader
  source(): BlobSource
}

/** The time for which a process's threads have run, and for which they were ready but had no CPU. */
export interface CpuTimes {
  readonly ranMs: number
  readonly queuedMs: number
}
