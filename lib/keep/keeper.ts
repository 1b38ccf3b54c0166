import { type DiskUsage, spareBytes } from '../copies/plan/disk-space.ts'
import { describeError } from '../core/errors.ts'
import type { StoredBlob } from '../core/image-writer.ts'
import { type KeptCopy, type KeptImage, keptName, mergeKept } from '../core/kept-image.ts'
import { createLru } from '../core/lru.ts'
import type { Clock, Logger } from '../core/ports.ts'
import { SerialQueue } from '../system/serial-queue.ts'
import type { LocalImages } from './plan/local-images.ts'
import type { KeepResponse } from './plan/placement.ts'
import { type KeepPolicy, resolutionMs, termsOf } from './plan/policy.ts'
import { admit, diskPercent, distinctBytes, excess, type SizedCopy, type Space } from './plan/space.ts'

/** The limit for each queue. */
const maxJobs = 32
const maxRefusals = 4096
/** A failure is reported for this long, so that the node that has requested the copy sees it. */
const failureMs = 12_000
/** `remove` reaches the nodes one after another, and the later ones must not restore the copy. */
const removalMs = 600_000

export interface KeeperOptions {
  readonly local: LocalImages
  readonly policy: () => KeepPolicy
  readonly disk: () => Promise<DiskUsage | undefined>
  /** Reads the blobs from the manifests. Undefined if the live nodes lack one of them. */
  readonly blobsOf: (image: KeptImage) => Promise<readonly StoredBlob[] | undefined>
  /** Downloads the missing blobs, and then calls `tags`. Like `release`, it resolves once `local` shows the result. */
  readonly save: (copy: KeptCopy, tags: () => readonly string[], signal: AbortSignal) => Promise<void>
  readonly release: (copies: readonly KeptCopy[]) => Promise<void>
  readonly clock: Clock
  readonly log: Logger
}

interface Planner {
  onChange(): void
  /** The tags that a new copy may have now. */
  tagsOf(image: KeptImage): readonly string[]
}

interface Job extends SizedCopy {
  readonly controller: AbortController
  readonly isDownload: boolean
}

/** Adds, renews and releases this node's copies, within its budget and disk space. */
export class Keeper {
  /** The copies that the cluster can spare, by `keptName`. */
  readonly surplus = new Set<string>()
  readonly #options: KeeperOptions
  readonly #planner: Planner
  readonly #jobs = new Map<string, Job>()
  readonly #releasing = new Set<string>()
  readonly #refusals = createLru<string, { response: KeepResponse; atMs: number; untilMs: number }>(
    maxRefusals,
  )
  /** A long download must delay neither a release nor a copy of local blobs. */
  readonly #queues = { decisions: new SerialQueue(), writes: new SerialQueue(), downloads: new SerialQueue() }
  #deciding = 0
  #disk: DiskUsage | undefined
  #checked = ''
  #isStopped = false

  constructor(options: KeeperOptions, planner: Planner) {
    this.#options = options
    this.#planner = planner
  }

  isChanging(name: string): boolean {
    return this.#jobs.has(name) || this.#releasing.has(name)
  }

  /** Call when a copy has left the store. Returns whether that was not this node's own doing. */
  noteGone(name: string): boolean {
    if (this.#releasing.has(name)) return false
    this.#refuse(name, 'declined', removalMs)
    return true
  }

  #refuse(name: string, response: KeepResponse, forMs: number): void {
    const { clock } = this.#options
    this.#refusals.set(name, { response, atMs: clock.wallMs(), untilMs: clock.monotonicMs() + forMs })
  }

  #refusalOf(image: KeptImage): KeepResponse | undefined {
    const refusal = this.#refusals.get(keptName(image))
    if (refusal === undefined || this.#options.clock.monotonicMs() >= refusal.untilMs) return undefined
    return refusal.response === 'declined' && image.sinceMs > refusal.atMs ? undefined : refusal.response
  }

  /** Decides on a request for a copy, and starts it. Never rejects. */
  async take(image: KeptImage, mayDisplace: boolean): Promise<KeepResponse> {
    const { local, policy, clock, blobsOf } = this.#options
    const name = keptName(image)
    const isTaken = () => this.#jobs.has(name) || local.copy(name) !== undefined
    const terms = termsOf(policy(), image, clock.wallMs())
    if (terms === undefined || this.#isStopped) return 'declined'
    if (isTaken()) return 'accepted'
    const refusal = this.#refusalOf(image)
    if (refusal !== undefined) return refusal
    if (this.#deciding >= maxJobs || this.#isBusy(!local.contentOf(image).isComplete)) return 'busy'
    this.#deciding += 1
    try {
      const blobs = await blobsOf(image)
      if (blobs === undefined) return 'failed'
      const copy = { ...mergeKept(image), reason: terms.reason, untilMs: terms.untilMs }
      return await this.#queues.decisions.run(async () =>
        isTaken() ? 'accepted' : this.#admit({ copy, blobs, isSurplus: false }, mayDisplace),
      )
    } catch (error) {
      this.#options.log.warn({ image: name, error: describeError(error) }, 'cannot keep an image')
      return 'failed'
    } finally {
      this.#deciding -= 1
    }
  }

  #isBusy(isDownload: boolean): boolean {
    return [...this.#jobs.values()].filter((job) => job.isDownload === isDownload).length >= maxJobs
  }

  async #admit(added: SizedCopy, mayDisplace: boolean): Promise<KeepResponse> {
    const { local, disk } = this.#options
    this.#disk = await disk()
    if (this.#budgetBytes(0)[added.copy.reason] === 0) return 'full'
    const arriving = [...this.#jobs].flatMap(([name, job]) => (local.copy(name) ? [] : job))
    const displaced = admit(added, [...this.#holdings(), ...arriving], this.#space())
    if (displaced === undefined) return 'full'
    if (!mayDisplace && !displaced.every(({ isSurplus }) => isSurplus)) return 'crowded'
    if (displaced.some(({ copy }) => this.#jobs.has(keptName(copy)))) return 'busy'
    await this.#release(displaced, 'displaced')
    this.#start(added, () => this.#planner.tagsOf(added.copy))
    return 'accepted'
  }

  /** Rewrites the record and the tags of a copy. */
  update(copy: KeptCopy, tags: readonly string[]): void {
    if (this.#isBusy(false) || this.#refusalOf(copy) !== undefined) return
    this.#start({ copy, blobs: [], isSurplus: false }, () => tags)
  }

  #start(holding: SizedCopy, tags: () => readonly string[]): void {
    if (this.#isStopped) return
    const { local, save, log } = this.#options
    const { copy, blobs } = holding
    const name = keptName(copy)
    const isNew = local.copy(name) === undefined
    const downloadBytes = distinctBytes(blobs.filter(({ digest }) => local.blob(digest) === undefined))
    const controller = new AbortController()
    this.#jobs.set(name, { ...holding, controller, isDownload: downloadBytes > 0 })
    void this.#queues[downloadBytes > 0 ? 'downloads' : 'writes'].run(async () => {
      try {
        controller.signal.throwIfAborted()
        if (isNew || local.copy(name) !== undefined) await save(copy, tags, controller.signal)
        if (isNew) log.info({ image: name, reason: copy.reason, downloadBytes }, 'kept a copy of an image')
      } catch (error) {
        const { aborted } = controller.signal
        this.#refuse(name, aborted ? 'full' : 'failed', failureMs)
        if (!aborted) log.warn({ image: name, error: describeError(error) }, 'cannot keep an image')
      }
      this.#jobs.delete(name)
      this.#planner.onChange()
    })
  }

  /** @throws StarlingError STORE_UNAVAILABLE */
  release(copies: readonly KeptCopy[]): Promise<void> {
    const holdings = copies.map((copy) => ({ copy }))
    return this.#queues.decisions.run(() => this.#release(holdings, 'not-needed'))
  }

  async #release(holdings: readonly Pick<SizedCopy, 'copy'>[], cause: string): Promise<void> {
    if (holdings.length === 0) return
    const copies = holdings.map(({ copy }) => copy)
    const names = copies.map(keptName)
    for (const name of names) this.#releasing.add(name)
    try {
      if (names.some((name) => this.#jobs.has(name))) await this.#queues.writes.settled()
      await this.#options.release(copies)
      for (const image of names) this.#options.log.info({ image, cause }, 'released a kept copy')
    } finally {
      this.#releasing.clear()
      this.#planner.onChange()
    }
  }

  /**
   * Ends the downloads and copies for which the node has no space any more.
   * @param revision changes with the local images and their use
   * @throws StarlingError STORE_UNAVAILABLE
   */
  checkSpace(revision: number): Promise<void> {
    return this.#queues.decisions.run(async () => {
      const { policy, clock } = this.#options
      const disk = await this.#options.disk()
      // A failed measurement must not look like a budget of zero.
      if (disk === undefined && this.#disk !== undefined) return
      this.#disk = disk
      const isFull = spareBytes(disk, diskPercent.write) === 0
      for (const { copy, controller, isDownload } of this.#jobs.values())
        if (isDownload && (isFull || !termsOf(policy(), copy, clock.wallMs()))) controller.abort()
      const isTight = disk !== undefined && spareBytes(disk, diskPercent.release) === 0
      const level = isTight && [revision, Math.round((1000 * disk.freeBytes) / disk.sizeBytes)]
      const state = JSON.stringify([this.#budgetBytes(Infinity), level])
      if (state === this.#checked) return
      await this.#release(excess(this.#holdings(), this.#space()), 'no-space')
      this.#checked = state
    })
  }

  /** @param unknownBytes stands in for a budget that is unset, or is a share of a disk that the node cannot measure */
  #budgetBytes(unknownBytes: number): Space['budgetBytes'] {
    const { used, rules } = this.#options.policy()
    const budget = used?.budget ?? { bytes: unknownBytes }
    const diskBytes = this.#disk?.sizeBytes
    const shareOf = (percent: number) => (diskBytes ? Math.floor((diskBytes * percent) / 100) : unknownBytes)
    return {
      use: 'bytes' in budget ? budget.bytes : shareOf(budget.percent),
      rule: rules?.budgetBytes ?? unknownBytes,
    }
  }

  #space(): Space {
    const { local, policy, clock } = this.#options
    return {
      ...local.owners(clock.wallMs()),
      disk: this.#disk,
      budgetBytes: this.#budgetBytes(Infinity),
      marginMs: 3 * resolutionMs(policy()),
    }
  }

  #holdings(): SizedCopy[] {
    const { local } = this.#options
    return local.copies().map((copy) => ({
      copy,
      blobs: local.contentOf(copy).blobs,
      isSurplus: this.surplus.has(keptName(copy)),
    }))
  }

  get budgetBytes(): number {
    const { use, rule } = this.#budgetBytes(0)
    return use + rule
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const { controller } of this.#jobs.values()) controller.abort()
    await Promise.all(Object.values(this.#queues).map((queue) => queue.settled()))
  }
}
