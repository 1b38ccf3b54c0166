// The store operations of `KeepReconciler`.

import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { mirrorAccess } from '../config/hosts/configure.ts'
import { unavailable } from '../copies/download.ts'
import { openKeptStore } from '../copies/kept-store.ts'
import { MirrorClient } from '../copies/mirror-client.ts'
import { peerContent } from '../copies/peer-content.ts'
import { readAtMost } from '../core/bounded.ts'
import type { NodeConfig } from '../core/config.ts'
import type { Digest } from '../core/digest.ts'
import { StarlingError } from '../core/errors.ts'
import { sourceLabel } from '../core/image-labels.ts'
import { type KeptCopy, type KeptImage, type KeptStore, keptName } from '../core/kept-image.ts'
import { isUnsourced } from '../core/store-view.ts'
import { type KeptContent, readKeptContent } from './content.ts'
import type { LocalImages } from './plan/local-images.ts'
import { keepRequestId, type PullPriority } from './pull-priority.ts'

/** The time within which the store reports a change. */
const reportTimeoutMs = 15_000
const pollMs = 25
/** A pull shares its link with at most this much of a copy: about three seconds at 10 Mbit/s. */
const pieceBytes = 4 * 2 ** 20

export interface CopyWriterOptions {
  readonly config: () => NodeConfig
  readonly local: LocalImages
  readonly priority: PullPriority
  readonly readManifest: (image: KeptImage, digest: Digest) => Promise<Uint8Array | undefined>
  /** Whether this node offers a blob to its peers. A copy must not expose any other. */
  readonly isOffered: (registry: string, digest: Digest) => boolean
}

export class CopyWriter {
  readonly #options: CopyWriterOptions
  #store: Promise<KeptStore> | undefined
  #isClosed = false

  constructor(options: CopyWriterOptions) {
    this.#options = options
  }

  #open(): Promise<KeptStore> {
    if (this.#isClosed) throw new StarlingError('STORE_UNAVAILABLE', 'the node is stopping')
    this.#store ??= openKeptStore(this.#options.config())
    return this.#store
  }

  contentOf(image: KeptImage): Promise<KeptContent | undefined> {
    return readKeptContent(image, (digest) => this.#options.readManifest(image, digest))
  }

  /** @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, DISK_FULL */
  async save(copy: KeptCopy, tags: () => readonly string[], signal: AbortSignal): Promise<void> {
    const { config, local, priority, isOffered } = this.#options
    const name = keptName(copy)
    const content = await this.contentOf(copy)
    if (content === undefined) throw unavailable(name, 'no node serves its manifests')
    const mirror = await MirrorClient.open(mirrorAccess(config()))
    const close = () => mirror.close()
    signal.addEventListener('abort', close)
    try {
      const pieces = { sizeBytes: pieceBytes, before: () => priority.turn(signal) }
      const peers = peerContent(mirror, copy, { nextId: () => keepRequestId, pieces, signal })
      const isRenewal = local.copy(name) !== undefined
      const blobs = content.blobs.map((blob) => ({
        ...blob,
        labels: blob.kind === 'manifests' ? this.#sourceLabels(copy, blob.digest) : {},
        isLocal: isRenewal || isOffered(copy.registry, blob.digest),
        read: () => peers.read(blob.kind, blob.digest, blob.sizeBytes),
      }))
      // The mirror serves a common layer from another private repository only after the manifest that lists it.
      for (const { kind, digest, sizeBytes, isLocal } of blobs.every((one) => one.isLocal) ? [] : blobs)
        if (kind === 'manifests' && isLocal) await readAtMost(peers.read(kind, digest, sizeBytes), sizeBytes)
      await (await this.#open()).save(copy, { target: content.target, blobs, tags })
    } finally {
      signal.removeEventListener('abort', close)
      close()
    }
    await this.#reported(() => isDeepStrictEqual(local.copy(name), copy))
  }

  /** The labels of all namespaces count together, and one on a local build would look like its push. */
  #sourceLabels(copy: KeptCopy, digest: Digest) {
    const stored = this.#options.local.blob(digest)
    if (copy.isImport || (stored !== undefined && isUnsourced(stored))) return {}
    return Object.fromEntries([sourceLabel({ ...copy, tag: undefined })])
  }

  async release(copies: readonly KeptCopy[]): Promise<void> {
    await (await this.#open()).release(copies)
    await this.#reported(() => copies.every((copy) => !this.#options.local.copy(keptName(copy))))
  }

  async sweep(): Promise<void> {
    await (await this.#open()).sweep()
  }

  async #reported(isReported: () => boolean): Promise<void> {
    for (const untilMs = performance.now() + reportTimeoutMs; !isReported(); await delay(pollMs)) {
      if (this.#isClosed || performance.now() > untilMs)
        throw new StarlingError('STORE_UNAVAILABLE', 'the store has not reported the change of a kept copy')
    }
  }

  /** Fails the running operations. */
  async close(): Promise<void> {
    this.#isClosed = true
    const store = await this.#store
    store?.close()
  }
}
