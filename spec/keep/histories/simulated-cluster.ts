import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import { parseConfig } from '../../../lib/config/config-file.ts'
import { kubeletDiskPercent } from '../../../lib/copies/plan/disk-space.ts'
import type { CatalogMark } from '../../../lib/core/cluster.ts'
import type { StoreBlob, StoreImage } from '../../../lib/core/content-store.ts'
import type { Digest } from '../../../lib/core/digest.ts'
import { type KeptCopy, keptName, keptNamespace, tagNameOf } from '../../../lib/core/kept-image.ts'
import type { PeerId } from '../../../lib/core/peer-id.ts'
import { keptStoreImage } from '../../../lib/core/store-view.ts'
import { parseRequest } from '../../../lib/keep/messages.ts'
import type { KeepCluster } from '../../../lib/keep/plan/cluster.ts'
import { LocalImages, minCollectedAgeMs } from '../../../lib/keep/plan/local-images.ts'
import type { KeepPolicy } from '../../../lib/keep/plan/policy.ts'
import { distinctBytes } from '../../../lib/keep/plan/space.ts'
import { KeepReconciler } from '../../../lib/keep/reconciler.ts'
import { quiet } from '../../catalog/replica/catalog-node.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

export const [minuteMs, dayMs] = [60_000, 86_400_000]
/** A size of 10 is one percent of a disk. */
export const diskBytes = 1000
const namespace = 'k8s.io'

export interface SimulatedImage {
  readonly name: string
  readonly digest: Digest
  readonly blobs: readonly StoreBlob[]
}

export function policyOf(yaml: string): KeepPolicy {
  const { keep: rules, keepUsed: used } = parseConfig(yaml, '/x/config.yaml', { hostname: 'h' })
  return { used, rules, awaitsRules: false, isExcluded: () => false, isOpen: () => false }
}

export interface NodeOptions {
  readonly zone?: string
  readonly ageMs?: number
  /** It shares its images, but knows no kept copies. */
  readonly isVersion080?: boolean
}

/** A machine with containerd, a kubelet and the real reconciler. */
export class SimulatedNode {
  readonly record
  readonly isVersion080: boolean
  readonly names = new Map<string, StoreImage>()
  readonly copies = new Map<string, { copy: KeptCopy; tags: readonly string[] }>()
  /** The start of each running image's container. */
  readonly running = new Map<Digest, number>()
  /** Logs, volumes and the operating system. */
  otherBytes = 0
  isUp = false
  reconciler: KeepReconciler | undefined
  marks: readonly CatalogMark[] = []
  stored = new Map<Digest, StoreBlob>()
  readonly #cluster: SimulatedCluster

  constructor(cluster: SimulatedCluster, name: string, { zone = '', ageMs = 0, ...more }: NodeOptions) {
    this.#cluster = cluster
    this.isVersion080 = more.isVersion080 === true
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
    this.reconciler?.storeChanged({ type: 'snapshot', images, blobs: [...this.stored.values()] })
    this.#cluster.hasChanged = true
  }

  reportUse(): void {
    const lastUsedMs = this.#cluster.clock.wallMs()
    const current = [...this.running].map(([image, sinceMs]) => ({ namespace, image, sinceMs, lastUsedMs }))
    this.reconciler?.used({ current, started: [], collected: { namespace, pinned: [] } })
  }

  pull({ name, digest: target }: SimulatedImage): void {
    for (const one of [name, name.replace(/:\w+$/, `@${target}`)])
      this.names.set(one, {
        namespace,
        name: one,
        target,
        pulled: true,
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

  /** The kubelet collects images above its threshold, and evicts pods if that is not enough. */
  checkDisk(): void {
    const isPressed = () => this.usedBytes() >= (diskBytes * kubeletDiskPercent) / 100
    if (isPressed()) this.collect(minCollectedAgeMs)
    const keptOnlyBytes =
      distinctBytes(this.stored.values()) - distinctBytes(this.#blobsOf(this.names.values()))
    assert.ok(!isPressed() || keptOnlyBytes === 0, `kept copies cause evictions on ${this.record.name}`)
  }

  #save(copy: KeptCopy, tags: readonly string[]): void {
    const cluster = this.#cluster
    const missing = this.#blobsOf([{ target: copy.digest }]).filter(({ digest }) => !this.stored.has(digest))
    if (!missing.every(({ digest }) => cluster.live().some(({ stored }) => stored.has(digest))))
      throw new Error('no peer has the blobs')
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
    this.isUp = true
    this.marks = []
    if (!this.isVersion080) {
      this.reconciler = new KeepReconciler({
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
          this.#save(copy, tags())
        },
        release: async (copies) => {
          for (const copy of copies) this.copies.delete(keptName(copy))
          this.storeChanged()
        },
        sweep: async () => {},
        announce: (marks) => {
          this.marks = marks
          cluster.hasChanged = true
        },
        async send({ peerId }, message) {
          const request = parseRequest(JSON.parse(JSON.stringify(message)))
          const { reconciler } = cluster.nodes.find(({ record }) => record.peerId === peerId) ?? {}
          assert.ok(reconciler && request && request.type !== 'rules')
          return reconciler.receive(request)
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

/** Nodes on a virtual clock. Each sees the announcements and failures of the others one step late. */
export class SimulatedCluster {
  readonly nodes: SimulatedNode[] = []
  readonly images = new Map<Digest, SimulatedImage>()
  readonly counts = { copies: 0, downloads: 0, renewals: 0 }
  readonly clock = { monotonicMs: () => this.#nowMs, wallMs: () => 1e12 + this.#nowMs }
  policy: KeepPolicy
  /** Every download waits for it. */
  transfer: Promise<unknown> = Promise.resolve()
  hasChanged = true
  #nowMs = 0
  #announced: (Pick<SimulatedNode, 'record' | 'isVersion080' | 'marks' | 'stored'> & {
    images: StoreImage[]
  })[] = []

  constructor(settings = 'keepUsed: {enabled: true}') {
    this.policy = policyOf(settings)
  }

  add(options: NodeOptions = {}): SimulatedNode {
    const node = new SimulatedNode(this, `node-${this.nodes.length}`, options)
    this.nodes.push(node)
    node.start()
    return node
  }

  /** Creates the next build of `repository:tag`. All builds share a base layer of size 1. */
  build(target: string, sizeBytes = 10): SimulatedImage {
    const blob = (seed: string, size: number, children?: Digest[]) =>
      ({ digest: fakeDigest(seed), sizeBytes: size, sources: [], children }) satisfies StoreBlob
    const layers = [blob(`layer ${this.images.size}`, sizeBytes), blob('base', 1)]
    const manifest = blob(
      `manifest ${this.images.size}`,
      0,
      layers.map(({ digest }) => digest),
    )
    const image = { name: `r.test/${target}`, digest: manifest.digest, blobs: [manifest, ...layers] }
    this.images.set(image.digest, image)
    return image
  }

  live(): SimulatedNode[] {
    return this.nodes.filter(({ isUp }) => isUp)
  }

  keepers({ digest }: SimulatedImage): SimulatedNode[] {
    return this.live().filter(({ copies }) => copies.values().some(({ copy }) => copy.digest === digest))
  }

  /** The builds that kept copies have under a name. */
  keptUnder(name: string): Digest[] {
    const images = this.live().flatMap((node) => node.images())
    return [...new Set(images.flatMap((one) => (one.kept && one.name === name ? one.target : [])))]
  }

  configure(settings: string): void {
    this.policy = policyOf(settings)
    for (const { reconciler } of this.nodes) reconciler?.settingsChanged()
  }

  viewOf({ record: self }: SimulatedNode): KeepCluster {
    const all = this.#announced
    return {
      self,
      nodes: () => all.flatMap(({ record, isVersion080 }) => (isVersion080 ? [] : record)),
      marked: ({ text }) =>
        all.flatMap(({ record: node, marks }) =>
          marks.filter((mark) => mark.text === text).map(({ value = 0 }) => ({ node, value })),
        ),
      holders: (_, blobs) =>
        all.flatMap(({ record, stored }) => (blobs.every((one) => stored.has(one)) ? record.peerId : [])),
      builds({ registry, repository }, tag) {
        const name = `${registry}/${repository}:${tag}`
        return all
          .flatMap(({ images }) => images.filter((one) => one.name === name))
          .map(({ target }) => target)
      },
      notedMs: () => undefined,
    }
  }

  /** Long steps skip time quickly. */
  async pass(durationMs: number, stepMs = 2000): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += stepMs) {
      this.#nowMs += stepMs
      const live = this.live()
      if (this.hasChanged) {
        this.#announced = live.map((node) => ({ ...node, images: node.images() }))
        for (const { reconciler } of live) reconciler?.clusterChanged()
      }
      this.hasChanged = false
      for (const node of live) if (this.#nowMs % (10 * minuteMs) < stepMs) node.reportUse()
      await Promise.all(live.map(({ reconciler }) => reconciler?.step()))
      await setImmediate()
      for (const node of live) node.checkDisk()
    }
  }
}
