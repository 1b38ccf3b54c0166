import assert from 'node:assert/strict'
import type { CatalogMark } from '../../../../lib/base/core/cluster.ts'
import type { StoreBlob, StoreImage } from '../../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { kubeletDiskPercent } from '../../../../lib/base/core/disk-space.ts'
import {
  type ImageUse,
  type KeptCopy,
  keptName,
  keptNamespace,
  tagNameOf,
} from '../../../../lib/base/core/kept-image.ts'
import type { PeerId } from '../../../../lib/base/core/peer-id.ts'
import { parseReference } from '../../../../lib/base/core/reference.ts'
import { keptStoreImage, StoreView } from '../../../../lib/base/core/store-view.ts'
import type { Loss } from '../../../../lib/images/copies/lost-images.ts'
import { Losses } from '../../../../lib/images/keep/losses.ts'
import { parseRequest } from '../../../../lib/images/keep/messages.ts'
import type { KeepCluster } from '../../../../lib/images/keep/plan/cluster.ts'
import { LocalImages, minCollectedAgeMs } from '../../../../lib/images/keep/plan/local-images.ts'
import type { KeepPolicy } from '../../../../lib/images/keep/plan/policy.ts'
import { distinctBytes } from '../../../../lib/images/keep/plan/space.ts'
import { KeepReconciler } from '../../../../lib/images/keep/reconciler.ts'
import { quiet } from '../../../cluster/catalog/replica/catalog-node.ts'
import { storeChanges } from './differences.ts'

/** A size of 10 is one percent of a disk. */
export const diskBytes = 1000
const namespace = 'k8s.io'

export interface SimulatedImage {
  readonly name: string
  readonly digest: Digest
  readonly blobs: readonly StoreBlob[]
  /** It comes from an archive. */
  readonly isImport?: boolean
}

/** The parts of `SimulatedCluster` that its nodes use. */
export interface Surroundings {
  readonly images: ReadonlyMap<Digest, SimulatedImage>
  readonly counts: Record<'copies' | 'downloads' | 'renewals', number>
  readonly clock: { monotonicMs(): number; wallMs(): number }
  readonly policy: KeepPolicy
  readonly transfer: Promise<unknown>
  readonly write: Promise<unknown> | undefined
  readonly rewrite: Promise<unknown> | undefined
  readonly isRegistryUp: boolean
  readonly failing: ReadonlySet<string>
  readonly isPrivate: boolean
  hasChanged: boolean
  deliver(): Promise<unknown>
  reachableFrom(node: SimulatedNode): SimulatedNode[]
  viewOf(node: SimulatedNode): KeepCluster
}

export interface NodeOptions {
  readonly zone?: string
  readonly ageMs?: number
  /** It shares its images, but takes no part in keeping them. */
  readonly isPassive?: boolean
}

/** A machine with containerd, a kubelet and the real reconciler. */
export class SimulatedNode {
  readonly record
  readonly isPassive: boolean
  readonly names = new Map<string, StoreImage>()
  readonly copies = new Map<string, { copy: KeptCopy; tags: readonly string[] }>()
  /** The start of each running image's container. */
  readonly running = new Map<Digest, number>()
  /** The further containers, which belong to pods. */
  podUses: readonly ImageUse[] = []
  /** The layers that the images of `names` lack. */
  readonly discarded = new Set<Digest>()
  /** Logs, volumes and the operating system. */
  otherBytes = 0
  isUp = false
  /** Nodes reach each other only on the same side of a partition. */
  side = 0
  /** Containerd fails to list the containers. */
  isListingBroken = false
  /** The containers are listed this long after a start. */
  listingDelayMs = 0
  /** The time of the next listing after a start or a failure. */
  listsAtMs = Infinity
  /** The kubelet has yet to notice the disk. */
  isKubeletLate = false
  losses: Losses | undefined
  savedLosses: readonly Loss[] = []
  useMarks: readonly CatalogMark[] = []
  reconciler: KeepReconciler | undefined
  marks: readonly CatalogMark[] = []
  stored = new Map<Digest, StoreBlob>()
  readonly #cluster: Surroundings
  #reported: StoreView | undefined

  constructor(cluster: Surroundings, name: string, { zone = '', ageMs = 0, ...more }: NodeOptions) {
    this.#cluster = cluster
    this.isPassive = more.isPassive === true
    this.record = { peerId: name as PeerId, name, zone, createdMs: cluster.clock.wallMs() - ageMs }
  }

  images(): StoreImage[] {
    const kept = this.copies
      .entries()
      .flatMap(([name, { copy, tags }]) =>
        [name, ...tags.map((tag) => tagNameOf(copy, tag))].map((one) =>
          keptStoreImage(keptNamespace, one, copy),
        ),
      )
    return [...this.names.values(), ...kept]
  }

  #blobsOf(images: Iterable<Pick<StoreImage, 'target'>>): StoreBlob[] {
    return [...images].flatMap(({ target }) => this.#cluster.images.get(target)?.blobs ?? [])
  }

  /** Snapshots are twice as large as their layers. */
  usedBytes(): number {
    return (
      this.otherBytes +
      distinctBytes(this.stored.values()) +
      2 * distinctBytes(this.#blobsOf(this.names.values()))
    )
  }

  keptBytes(): number {
    return distinctBytes(this.#blobsOf(this.images().filter(({ kept }) => kept)))
  }

  storeChanged(): void {
    const images = this.images()
    this.stored = new Map(this.#blobsOf(images).map((blob) => [blob.digest, blob]))
    for (const digest of this.discarded) this.stored.delete(digest)
    const snapshot = { type: 'snapshot', images, blobs: [...this.stored.values()] } as const
    const before = this.#reported
    this.#reported = new StoreView()
    this.#reported.apply(snapshot)
    for (const change of before ? storeChanges(before, this.#reported) : [snapshot])
      this.reconciler?.storeChanged(change)
    this.#cluster.hasChanged = true
  }

  reportUse(): void {
    const nowMs = this.#cluster.clock.monotonicMs()
    if (this.listsAtMs !== Infinity && nowMs < this.listsAtMs) return
    this.listsAtMs = this.isListingBroken ? nowMs + 5000 : Infinity
    if (this.isListingBroken) {
      this.reconciler?.used({ current: [], started: [], collected: undefined, isPartial: true })
      return
    }
    const lastUsedMs = this.#cluster.clock.wallMs()
    const current = [...this.running].map(([image, sinceMs]) => ({ namespace, image, sinceMs, lastUsedMs }))
    this.reconciler?.used({
      current: [...current, ...this.podUses],
      started: [],
      collected: { namespace, pinned: [] },
    })
  }

  pull({ name, digest: target, isImport }: SimulatedImage): void {
    for (const one of [name, name.replace(/:\w+$/, `@${target}`)])
      this.names.set(one, {
        namespace,
        name: one,
        target,
        ...(isImport ? { imported: true } : { pulled: true }),
        updatedMs: this.#cluster.clock.wallMs(),
      })
    this.storeChanged()
  }

  run(image: SimulatedImage): void {
    this.pull(image)
    this.running.set(image.digest, this.#cluster.clock.wallMs())
    this.reportUse()
  }

  /** Ends all containers. */
  drain(): void {
    this.running.clear()
    this.reportUse()
  }

  collect(minAgeMs = 0): void {
    const untilMs = this.#cluster.clock.wallMs() - minAgeMs
    const unused = [...this.names.values()].filter(
      ({ target, updatedMs = 0 }) => !this.running.has(target) && updatedMs <= untilMs,
    )
    for (const { name } of unused) this.names.delete(name)
    if (unused.length > 0) this.storeChanged()
  }

  /** Containerd deletes a copy whose lease has ended, with or without Starling. */
  expireLeases(): void {
    const ended = [...this.copies].filter(([, { copy }]) => copy.untilMs <= this.#cluster.clock.wallMs())
    for (const [name] of ended) this.copies.delete(name)
    if (ended.length > 0) this.storeChanged()
  }

  /** The kubelet collects images above its threshold, and evicts pods if that is not enough. */
  checkDisk(): void {
    if (this.isKubeletLate) return
    const isPressed = () => this.usedBytes() >= (diskBytes * kubeletDiskPercent) / 100
    if (isPressed()) this.collect(minCollectedAgeMs)
    const keptOnlyBytes =
      distinctBytes(this.stored.values()) - distinctBytes(this.#blobsOf(this.names.values()))
    assert.ok(!isPressed() || keptOnlyBytes === 0, `kept copies cause evictions on ${this.record.name}`)
  }

  #save(copy: KeptCopy, tags: readonly string[]): void {
    const cluster = this.#cluster
    const missing = this.#blobsOf([{ target: copy.digest }]).filter(({ digest }) => !this.stored.has(digest))
    if (!missing.every(({ digest }) => cluster.reachableFrom(this).some(({ stored }) => stored.has(digest))))
      throw new Error('no peer has the blobs')
    for (const { digest } of missing) this.discarded.delete(digest)
    if (missing.length > 0) cluster.counts.downloads += 1
    cluster.counts[this.copies.has(keptName(copy)) ? 'renewals' : 'copies'] += 1
    for (const other of this.copies.values())
      if (other.copy.repository === copy.repository)
        other.tags = other.tags.filter((tag) => !tags.includes(tag))
    this.copies.set(keptName(copy), { copy, tags })
    this.storeChanged()
  }

  start(): void {
    const cluster = this.#cluster
    const local = new LocalImages()
    const announced = new Map<string, readonly CatalogMark[]>()
    this.#reported = undefined
    this.listsAtMs = cluster.clock.monotonicMs() + this.listingDelayMs
    this.useMarks = []
    this.isUp = true
    this.marks = []
    if (!this.isPassive) {
      const losses = new Losses({
        clock: cluster.clock,
        log: quiet,
        cluster: () => cluster.viewOf(this),
        images: (isSelected) =>
          cluster
            .reachableFrom(this)
            .flatMap((node) => node.images())
            .flatMap(({ name, target }) => ({ ...parseReference(name), tag: '', digest: target }))
            .filter(isSelected),
        file: {
          load: async () => this.savedLosses,
          save: async (state) => {
            this.savedLosses = state()
          },
        },
      })
      this.losses = losses
      this.reconciler = new KeepReconciler({
        onLoss: (copy, cause) => losses.released(copy, cause),
        isPrivate: () => cluster.isPrivate,
        checkRegistry: async ({ repository }) =>
          cluster.isRegistryUp && !cluster.failing.has(repository) ? 'up' : 'down',
        announceUse: (marks) => {
          cluster.hasChanged ||= JSON.stringify(marks) !== JSON.stringify(this.useMarks)
          this.useMarks = marks
        },
        local,
        clock: cluster.clock,
        log: quiet,
        policy: () => cluster.policy,
        cluster: () => cluster.viewOf(this),
        disk: async () => ({ sizeBytes: diskBytes, freeBytes: diskBytes - this.usedBytes() }),
        describe: async (build) => ({ ...build, path: [] }),
        isDamaged: (image) => !local.contentOf(image).isComplete,
        blobsOf: async ({ digest }) => cluster.images.get(digest)?.blobs,
        save: async (copy, tags) => {
          if (!this.stored.has(copy.digest)) await cluster.transfer
          if (cluster.write) await cluster.write
          if (cluster.rewrite && this.copies.has(keptName(copy))) await cluster.rewrite
          this.#save(copy, tags())
        },
        release: async (copies) => {
          for (const copy of copies) this.copies.delete(keptName(copy))
          this.storeChanged()
        },
        sweep: async () => {},
        announce: (marks, name) => {
          this.marks = [...announced.set(name, marks).values()].flat()
          cluster.hasChanged = true
        },
        send: async ({ peerId }, message) => {
          // Requests of two nodes can cross.
          await cluster.deliver()
          const request = parseRequest(JSON.parse(JSON.stringify(message)))
          const { reconciler } =
            cluster.reachableFrom(this).find(({ record }) => record.peerId === peerId) ?? {}
          assert.ok(reconciler && request && request.type !== 'rules')
          return reconciler.receive(request, this.record.peerId)
        },
      })
    }
    this.storeChanged()
    this.reportUse()
  }

  stop(): void {
    void this.reconciler?.stop()
    this.reconciler = undefined
    this.isUp = false
    this.#cluster.hasChanged = true
  }
}
