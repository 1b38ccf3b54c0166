// The store operations of `KeepReconciler`.

import { setTimeout as delay } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { readAtMost } from '../../base/core/bounded.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { BlobReader } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { sourceLabel } from '../../base/core/image-labels.ts'
import { type KeptCopy, type KeptImage, type KeptStore, keptName } from '../../base/core/kept-image.ts'
import { isUnsourced } from '../../base/core/store-view.ts'
import { openBackgroundReader } from '../copies/background.ts'
import { unavailable } from '../copies/download.ts'
import { openKeptStore } from '../copies/kept-store.ts'
import type { PeerContent } from '../copies/peer-content.ts'
import { type PullPriority, pauseWhile } from '../copies/pull-priority.ts'
import { readBlob, registryContent } from '../copies/sources.ts'
import { storeContent } from '../copies/store-content.ts'
import { type KeptContent, readKeptContent } from './content.ts'
import type { LocalImages } from './plan/local-images.ts'
import { type MaskFacts, maskRule, masksOf } from './plan/masks.ts'

/** The time within which the store reports a change. */
const reportTimeoutMs = 15_000
const pollMs = 25
/** See `KeptBlob.isCommon`. */
const commonCopies = 16
/** Pulls can pause a prefetch for longer than a copy should be missing. */
const maxPrefetchWaitMs = 600_000

export interface CopyWriterOptions extends MaskFacts {
  readonly config: () => NodeConfig
  readonly local: LocalImages
  readonly priority: PullPriority
  /** See `NodePrefetch.isPrefetching`. */
  readonly isPrefetching?: (registry: string, digests: readonly Digest[]) => boolean
  readonly readManifest: (image: KeptImage, digest: Digest) => Promise<Uint8Array | undefined>
  /** Whether this node offers a blob to its peers. A copy must not expose any other. */
  readonly isOffered: (registry: string, digest: Digest) => boolean
  readonly isOnPeer: (registry: string, digest: Digest) => boolean
  readonly reader: () => BlobReader | undefined
  /** Undefined if the image must not be completed from its registry. */
  readonly registryOf: (image: KeptImage) => Parameters<typeof registryContent>[0] | undefined
  /** See `claimBlobs`. */
  readonly claim: (image: KeptImage, digests: readonly Digest[], signal: AbortSignal) => Promise<Disposable>
  /** Discards those of the blobs that are damaged. */
  readonly verify: (digests: readonly Digest[]) => Promise<void>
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

  #contentOf(image: KeptImage): Promise<KeptContent | undefined> {
    return readKeptContent(image, (digest) => this.#options.readManifest(image, digest))
  }

  /** The blobs that no live node offers. */
  #unheld({ registry }: KeptImage, blobs: KeptContent['blobs']): KeptContent['blobs'] {
    const { isOffered, isOnPeer } = this.#options
    return blobs.filter(({ digest }) => !isOffered(registry, digest) && !isOnPeer(registry, digest))
  }

  /** Undefined if a blob has no source, because a hopeless download would displace copies, and delay the other downloads. */
  async blobsOf(image: KeptImage): Promise<KeptContent['blobs'] | undefined> {
    const blobs = (await this.#contentOf(image))?.blobs
    const [first] = this.#unheld(image, blobs ?? [])
    if (first === undefined) return blobs
    const client = this.#options.registryOf(image)
    return client && (await registryContent(client, image).has(first.kind, first.digest)) ? blobs : undefined
  }

  /**
   * Creates, renews, repairs or converts a copy.
   * @throws StarlingError NOT_FOUND, PEER_UNREACHABLE, STORE_UNAVAILABLE, DISK_FULL
   */
  async save(
    { masks: _, ...given }: KeptCopy,
    tags: () => readonly string[],
    signal: AbortSignal,
  ): Promise<void> {
    const { local, isOffered, verify } = this.#options
    const name = keptName(given)
    const isKept = local.copy(name) !== undefined
    const isLocal = (digest: Digest) => isOffered(given.registry, digest)
    const damaged = isKept ? local.partsOf(given).filter((digest) => !isLocal(digest)) : []
    if (damaged.length > 0) await verify(damaged)
    // Containerd never replaces a file, so a download would be in vain.
    if (damaged.some((digest) => local.isOwn(digest)))
      throw unavailable(name, "this node's own image is damaged")
    const content = await this.#contentOf(given)
    if (content === undefined) throw unavailable(name, 'no node serves its manifests')
    await using undo = new AsyncDisposableStack()
    const { own, peers, registry } = await this.#openSources(given, content, signal, undo)
    // Only the mirror decides whether a further repository may have a blob that this node has never pulled.
    const foreign = content.blobs.filter(
      ({ digest }) => !isKept && local.blob(digest)?.isMasked && isLocal(digest),
    )
    const needsMirror = foreign.length > 0 || !content.blobs.every(({ digest }) => isLocal(digest))
    // The mirror serves a common layer from another private repository only after the manifest that lists it.
    for (const { kind, digest, sizeBytes } of needsMirror ? content.blobs : [])
      if (kind === 'manifests') await readAtMost(peers.read(kind, digest, sizeBytes), sizeBytes)
    for (const { kind, digest, sizeBytes } of foreign)
      await readAtMost(peers.read(kind, digest, sizeBytes), 0)
    const masked = maskRule(local, this.#options)(given, content.blobs)
    const blobs = content.blobs.map((blob) => {
      const sources = isLocal(blob.digest) ? [...own, peers] : [peers, ...registry]
      return {
        ...blob,
        labels: blob.kind === 'manifests' ? this.#sourceLabels(given, blob.digest) : {},
        isLocal: isLocal(blob.digest),
        isMasked: masked.includes(blob.digest),
        isCommon: local.copiesWith(blob.digest).length >= commonCopies,
        read: () => readBlob(blob, sources),
      }
    })
    const masks = masksOf(masked)
    const copy = { ...given, ...(masks && { masks }) }
    await (await this.#open())
      .save(copy, { target: content.target, blobs, tags, isRenewal: isKept })
      .catch(async (error) => {
        if (error instanceof StarlingError && error.code === 'STORE_INVALID')
          await verify(local.partsOf(copy))
        throw error
      })
    await this.#reported(() => isDeepStrictEqual(local.copy(name), copy) && local.contentOf(copy).isComplete)
    // A failed pull may have kept the damaged file from being deleted.
    if (damaged.length > 0) await verify(damaged)
  }

  async #openSources(
    image: KeptImage,
    content: KeptContent,
    signal: AbortSignal,
    undo: AsyncDisposableStack,
  ) {
    const { config, local, priority, isOffered, isOnPeer, registryOf, claim, isPrefetching } = this.#options
    const before = () => pauseWhile(() => priority.pausesCopies(), signal)
    const unheld = this.#unheld(image, content.blobs).map(({ digest }) => digest)
    const client = unheld.length > 0 ? registryOf(image) : undefined
    if (client !== undefined) undo.use(await claim(image, unheld, signal))
    const reader = undo.adopt(this.#options.reader(), (opened) => opened?.close())
    // A prefetch has the blobs as soon as this copy would, and they would cross its link twice. A pod also needs it sooner.
    const digests = content.blobs.map(({ digest }) => digest)
    const untilMs = performance.now() + maxPrefetchWaitMs
    const mustPause = () => performance.now() < untilMs && isPrefetching?.(image.registry, digests) === true
    // A copy of local blobs uses no link, and the kubelet may remove those blobs before the node's pulls end.
    const isLocal = digests.every((digest) => isOffered(image.registry, digest))
    const yields = () => mustPause() || (!isLocal && priority.pausesCopies())
    const pace = { mustPause, before: () => pauseWhile(yields, signal) }
    // Prefetched blobs are read from the store, which has no pace.
    if (!local.copy(keptName(image)) && !local.contentOf(image).isComplete)
      await pauseWhile(mustPause, signal)
    const peers: PeerContent = {
      read: undo.use(await openBackgroundReader(config(), image, pace, signal)).read,
      has: async (_kind, digest) => !unheld.includes(digest) || isOnPeer(image.registry, digest),
    }
    return {
      own: reader ? [storeContent(reader)] : [],
      peers,
      registry: client ? [registryContent(client, image, { signal, before })] : [],
    }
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

  async discard(digest: Digest): Promise<void> {
    await (await this.#open()).discard(digest, this.#options.local.copiesWith(digest))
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
