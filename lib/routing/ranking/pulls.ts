import type { Digest } from '../../core/digest.ts'
import { type BlobName, ingestStepBytes, type LookupQuery } from '../../core/lookup.ts'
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

type ImageName = Omit<BlobName, 'digest'>

/** Everything that is valid only during one pull. A new pull gets a new record, so nothing is ever reset. */
export class Pull {
  readonly name: ImageName
  /** Negative infinity if this node has not seen the pull's first request. */
  readonly beganMs: number
  /** Present if the registry has resolved the pull's tag. A request for a blob then shows that the registry works. */
  readonly start: PullStart | undefined
  readonly load = new OwnLoad()
  readonly commits = new CommitBacklog()
  readonly manifests = new Set<Digest>()
  /** The blobs that the manifests list, and their sizes. They are read only if the pull lasts long enough to need them. */
  blobs: ReadonlyMap<Digest, number> | undefined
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
  /** The time of its last request or progress report. */
  activeMs = Number.NEGATIVE_INFINITY
  /** The blobs that containerd was waiting for when they were last listed. */
  listed: { readonly blobs: readonly PendingBlob[]; readonly atMs: number } | undefined
  /** That list has named a blob that is not queued. */
  isListStale = false
  /** Listed blobs that have turned out to belong to other images. */
  readonly foreign = new Set<Digest>()
  unclearTrial: UnclearTrial | undefined

  constructor({ registry, repository }: ImageName, beganMs: number, start?: PullStart) {
    this.name = { registry, repository }
    this.beganMs = beganMs
    this.start = start
  }

  /** Containerd requests a blob or a manifest. */
  requested(
    digest: Digest,
    { isManifest, canRequeue }: NonNullable<LookupQuery['claim']>,
    nowMs: number,
  ): void {
    this.touch(digest, nowMs)
    this.hasQueue ||= canRequeue === true
    this.start?.requested(digest, nowMs)
    this.load.requested(nowMs)
    // The list is older than the pull's layers.
    if (this.listed?.blobs.some((one) => one.digest === digest) === false) this.listed = undefined
    if (!isManifest || this.manifests.size >= maxManifests) return
    this.manifests.add(digest)
    this.blobs = undefined
  }

  /** Smaller blobs hardly delay a pull, and a leader shows none of their data before their end. */
  mayReadAhead(digest: Digest): boolean {
    return !this.hasSpoolFailed && (this.blobs?.get(digest) ?? 0) >= ingestStepBytes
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

  /** The store reports a blob later than its transfer or download ends. */
  unlist(digest: Digest): void {
    if (this.activeBlobs.has(digest)) this.activeBlobs.set(digest, Number.POSITIVE_INFINITY)
    this.listed &&= { ...this.listed, blobs: this.listed.blobs.filter((one) => one.digest !== digest) }
  }
}

/** This node's recent pulls. */
export class Pulls {
  /** Newest first. */
  #all: Pull[] = []

  begin(name: ImageName, beganMs: number, start?: PullStart): Pull {
    const pull = new Pull(name, beganMs, start)
    // A long pull outlasts any number of short ones.
    const idlest = this.#all.length < maxPulls ? undefined : this.#all.reduce(lessRecent)
    this.#all = [pull, ...this.#all.filter((one) => one !== idlest)]
    pull.activeMs = beganMs
    return pull
  }

  /** The newest pull whose manifest lists the blob or has not been read. A request names only its repository. */
  of({ registry, repository, digest }: BlobName): Pull {
    const named = this.#all.filter(({ name }) => name.repository === repository && name.registry === registry)
    const listing = named.find(({ blobs }) => blobs?.has(digest))
    const [newest = this.begin({ registry, repository }, Number.NEGATIVE_INFINITY)] = named
    return newest.blobs === undefined ? newest : (listing ?? newest)
  }

  /** The pulls that may still be running. Containerd does not announce the end of one. */
  active(nowMs: number): Pull[] {
    return this.#all.filter(({ activeMs }) => nowMs - activeMs <= sourcePolicy.lateMs)
  }
}

const lessRecent = (a: Pull, b: Pull): Pull => (b.activeMs <= a.activeMs ? b : a)
