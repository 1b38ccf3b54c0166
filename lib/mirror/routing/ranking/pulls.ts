import type { Digest } from '../../../base/core/digest.ts'
import { type BlobName, type Claim, ingestStepBytes } from '../../../base/core/lookup.ts'
import type { ParsedManifest } from '../../../base/core/manifest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { CommitBacklog } from './commit-backlog.ts'
import { Meter } from './meter.ts'
import { OwnLoad } from './own-load.ts'
import { sourcePolicy } from './policy.ts'
import type { PullStart } from './pull-start.ts'
import type { PendingBlob, UnclearTrial } from './trial-blob.ts'

const maxPulls = 64
/** A client may request the manifests of all platforms. */
const maxManifests = 32
const maxBlobs = 512

type PulledRepository = Omit<BlobName, 'digest'>

/**
 * Everything that is valid only during one pull. A new pull gets a new record. Invariants: each flag only changes from false to true,
 * and `manifests` and `foreign` only grow. `total` restarts after a pause or a move to the registry, so it is not the pull's size.
 */
export class Pull {
  readonly name: PulledRepository
  /** Negative infinity if this node has not seen the pull's first request. */
  readonly beganMs: number
  /** Present if the registry has resolved the pull's tag. A request for a blob then shows that the registry works. */
  readonly start: PullStart | undefined
  readonly load = new OwnLoad()
  readonly commits = new CommitBacklog()
  /** The digest to which the mirror has resolved the image, if it did. */
  readonly root: Digest | undefined
  /** The pull's index and manifests, each with the sizes of its children once it has been read from the store. */
  readonly manifests = new Map<Digest, ReadonlyMap<Digest, number> | undefined>()
  /** When each blob was last requested or in transfer. Infinite once it has arrived. */
  readonly activeBlobs = new Map<Digest, number>()
  /** Whether containerd queues its requests. Before 2.1, a request keeps its slot for the next host. */
  hasQueue = false
  /** Other nodes pull together with this one, so it may have to wait for them or they for it. */
  isShared = false
  /** When its read-ahead was last planned. A spool that fails ends the read-ahead, and so does a slow disk. */
  plannedMs = Number.NEGATIVE_INFINITY
  hasSpoolFailed = false
  /** Everything that this node receives during the pull, because concurrent pulls share its link. */
  total = new Meter()
  /** When each root's data last arrived through a relay. */
  readonly relayedAtMs = new Map<PeerId, number>()
  /** The time of its last request or progress report. */
  activeMs = Number.NEGATIVE_INFINITY
  /** The blobs that containerd was waiting for when they were last listed. */
  listed: { readonly blobs: readonly PendingBlob[]; readonly atMs: number } | undefined
  /** That list has named a blob that is not queued. */
  isListStale = false
  /** Listed blobs that have turned out to belong to other images. */
  readonly foreign = new Set<Digest>()
  unclearTrial: UnclearTrial | undefined
  /** Its transfers have paused while a trial was prepared. They do so only once, because no trial may follow. */
  hasPaused = false
  bypassedUntilMs = Number.NEGATIVE_INFINITY

  constructor({ registry, repository }: PulledRepository, beganMs: number, start?: PullStart, root?: Digest) {
    this.name = { registry, repository }
    this.beganMs = beganMs
    this.start = start
    this.root = root
  }

  /** Whether containerd has only resolved the image. It requests nothing more if it has the image, or is pulling it already. */
  get isUnused(): boolean {
    return this.manifests.size + this.activeBlobs.size === 0
  }

  get isPlanned(): boolean {
    return Number.isFinite(this.plannedMs)
  }

  /** The blobs that its manifests list. */
  blobs(): Digest[] {
    return [...this.manifests.values()].flatMap((sizes) => [...(sizes?.keys() ?? [])])
  }

  includes(digest: Digest): boolean {
    return this.manifests.has(digest) || this.manifests.values().some((sizes) => sizes?.has(digest))
  }

  manifestRead(digest: Digest, { children, childSizes }: ParsedManifest): void {
    const sizes = children
      .slice(0, maxBlobs)
      .map((child, index) => [child, childSizes?.[index] ?? 0] as const)
    this.manifests.set(digest, new Map(sizes))
  }

  /** Containerd requests a blob or a manifest. */
  requested(digest: Digest, { isManifest, canRequeue }: Claim, nowMs: number): void {
    this.touch(digest, nowMs)
    this.hasQueue ||= canRequeue === true
    this.start?.requested(digest, nowMs)
    this.load.requested(nowMs)
    // The list is older than the pull's layers.
    if (this.listed?.blobs.some((one) => one.digest === digest) === false) this.listed = undefined
    if (isManifest && this.manifests.size < maxManifests)
      this.manifests.set(digest, this.manifests.get(digest))
  }

  /** Smaller blobs hardly delay a pull, and a leader shows none of their data before their end. */
  mayReadAhead(digest: Digest): boolean {
    const isLarge = this.manifests.values().some((sizes) => (sizes?.get(digest) ?? 0) >= ingestStepBytes)
    return isLarge && this.isPlanned && !this.hasSpoolFailed
  }

  /** A trial has found containerd faster without the mirror, so the rest of this pull comes from the registry. */
  bypassMirror(nowMs: number): void {
    this.bypassedUntilMs = nowMs + sourcePolicy.maxPenaltyMs
    this.hasSpoolFailed = true
  }

  recentlyListed(nowMs: number): readonly PendingBlob[] | undefined {
    const { blobs, atMs = nowMs } = this.listed ?? {}
    return nowMs - atMs > 2 * sourcePolicy.queueAgeMs ? undefined : blobs
  }

  touch(digest: Digest, nowMs: number): void {
    this.activeMs = nowMs
    if (this.activeBlobs.size < maxBlobs || this.activeBlobs.has(digest)) this.activeBlobs.set(digest, nowMs)
  }

  /** Counts data from any source. A pause begins a new measurement. */
  received(bytes: number, waitedMs: number, nowMs: number): void {
    if (nowMs - waitedMs - this.total.updatedMs > sourcePolicy.measuredMs) this.total = new Meter()
    this.total.add(bytes, waitedMs, nowMs)
  }

  served(digest: Digest, nowMs: number): void {
    this.load.served(nowMs)
    this.unlist(digest)
  }

  hasArrived(digest: Digest): boolean {
    return this.activeBlobs.get(digest) === Number.POSITIVE_INFINITY
  }

  /** The store reports a blob later than its transfer or download ends. */
  unlist(digest: Digest): void {
    if (this.activeBlobs.has(digest)) this.activeBlobs.set(digest, Number.POSITIVE_INFINITY)
    this.listed &&= { ...this.listed, blobs: this.listed.blobs.filter((one) => one.digest !== digest) }
  }
}

/** This node's recent pulls. A request names only its repository, so the manifest that lists its blob identifies the pull. */
export class Pulls {
  /** Newest first. */
  #all: Pull[] = []

  /** Containerd resolves an image. */
  begin(name: PulledRepository, beganMs: number, start?: PullStart, root?: Digest): Pull {
    const pull = new Pull(name, beganMs, start, root)
    // A long pull outlasts any number of short ones.
    const idlest = this.#all.length < maxPulls ? undefined : this.#all.reduce(lessRecent)
    this.#all = [pull, ...this.#all.filter((one) => one !== idlest)]
    pull.activeMs = beganMs
    return pull
  }

  /** The manifests that must be read before `assign` can tell whether they list a blob. */
  unread(blob: BlobName, nowMs: number): { readonly pull: Pull; readonly digest: Digest }[] {
    const active = this.active(nowMs)
    return this.#named(blob)
      .filter((pull) => !pull.isUnused)
      .filter((pull, index) => (index === 0 || active.includes(pull)) && !pull.activeBlobs.has(blob.digest))
      .flatMap((pull) => [...pull.manifests].flatMap(([digest, sizes]) => (sizes ? [] : { pull, digest })))
  }

  /**
   * Finds the pull of a new request. A replica joins the running pull of its image. A retry gets a new record, which inherits the
   * manifests, because containerd does not request those that it has stored.
   */
  assign(blob: BlobName, nowMs: number): Pull {
    const { digest } = blob
    const named = this.#named(blob)
    const owner = named.find((pull) => pull.includes(digest))
    const unused = this.active(nowMs).filter((pull) => pull.isUnused && named.includes(pull))
    const next =
      unused.find(({ root }) => root !== undefined && (root === digest || owner?.manifests.has(root))) ??
      unused.find(({ root }) => root === undefined)
    if (owner === undefined) return next ?? named[0] ?? this.of(blob)
    const pauseMs = (next?.beganMs ?? Number.NEGATIVE_INFINITY) - owner.activeMs
    const isRetry = pauseMs >= (owner.manifests.has(digest) ? 0 : sourcePolicy.measuredMs)
    if (next === undefined || !isRetry) return owner
    for (const entry of owner.manifests) next.manifests.set(...entry)
    return next
  }

  /** The pull of a blob that has been requested or listed, or else the newest one of its repository. */
  of(blob: BlobName): Pull {
    const named = this.#named(blob)
    return (
      named.find((pull) => pull.activeBlobs.has(blob.digest) || pull.includes(blob.digest)) ??
      named[0] ??
      this.begin(blob, Number.NEGATIVE_INFINITY)
    )
  }

  /** Whether this node is pulling other tags or platforms of the repository too, which other nodes may be leading. */
  hasOtherImages(pull: Pull): boolean {
    const isConcurrent = (other: Pull) =>
      other !== pull && other.manifests.size > 0 && other.activeMs > pull.beganMs
    const [, ...belowRoot] = pull.manifests.keys()
    return belowRoot.length > 1 || this.#named(pull.name).some(isConcurrent)
  }

  #named({ registry, repository }: PulledRepository): Pull[] {
    return this.#all.filter(({ name }) => name.repository === repository && name.registry === registry)
  }

  /** The pulls that may still be running. Containerd does not announce the end of one. */
  active(nowMs: number): Pull[] {
    return this.#all.filter(({ activeMs }) => nowMs - activeMs <= sourcePolicy.lateMs)
  }
}

const lessRecent = (a: Pull, b: Pull): Pull => (b.activeMs <= a.activeMs ? b : a)
