import { isDeepStrictEqual } from 'node:util'
import type { Digest } from '../../base/core/digest.ts'
import { type DiskUsage, spareBytes } from '../../base/core/disk-space.ts'
import { describeError } from '../../base/core/errors.ts'
import {
  type KeptCopy,
  type KeptImage,
  keptName,
  type LossCause,
  mergeKept,
} from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { TaskQueue } from '../../base/system/task-queue.ts'
import { ClaimedError } from './completion.ts'
import { Displacements } from './displacements.ts'
import { Exposures } from './exposures.ts'
import { holdingsOf, spaceOf } from './holdings.ts'
import type { KeeperOptions, Planner } from './keeper-options.ts'
import type { KeepResponse } from './plan/placement.ts'
import { budgetsOf, lastTermsOf, lease } from './plan/policy.ts'
import { admit, distinctBytes, excess, isCritical, isDiskShort, type Space } from './plan/space.ts'
import { type SizedCopy, type Standing, unknownStanding } from './plan/value.ts'
import { KeepRefusals } from './refusals.ts'
import { ReleaseConsent } from './releases.ts'

/** The limit for each queue. */
const maxJobs = 32
/** A copy of local blobs mostly waits for containerd's responses. */
const concurrentWrites = 8

/** `isStranded`: the copy has tried to move, and no node has space for it. */
type Planned = Standing & { readonly isStranded?: boolean }

interface Job extends SizedCopy {
  readonly controller: AbortController
  readonly isDownload: boolean
  /** Set once the job has left its queue. */
  saving?: Promise<void>
}

/** Adds, renews and releases this node's copies, within its budget and disk space. */
export class Keeper {
  /** These two are by `keptName`. */
  readonly #standings = new Map<string, Planned>()
  #excess: ReadonlySet<string> = new Set()
  readonly #displacements: Displacements
  readonly #consent: ReleaseConsent
  readonly #options: KeeperOptions
  readonly #planner: Planner
  readonly #jobs = new Map<string, Job>()
  readonly #releasing = new Set<string>()
  readonly #refusals: KeepRefusals
  readonly exposures: Exposures
  /** The kubelet may soon remove an image, so its new copy waits neither for a download nor for the masking of another copy. */
  readonly #queues = {
    decisions: new TaskQueue(),
    writes: new TaskQueue(concurrentWrites),
    rewrites: new TaskQueue(),
    downloads: new TaskQueue(),
  }
  #deciding = 0
  #disk: DiskUsage | undefined
  /** A failed pull frees its space before its retry, and a full disk can fail a release, so that is repeated with the same measurement. */
  #peak: DiskUsage | undefined
  #checked = ''
  #isDiskShort = false
  #isStopped = false

  constructor(options: KeeperOptions, planner: Planner) {
    this.#options = options
    this.#planner = planner
    this.#refusals = new KeepRefusals(options.clock)
    const spare = () => spareBytes(this.#disk, this.#limits().critical)
    const isChanging = this.isChanging.bind(this)
    this.exposures = new Exposures(options, { refusals: this.#refusals, spareBytes: spare, isChanging })
    this.#displacements = new Displacements(options, planner.registryOf)
    this.#consent = new ReleaseConsent(planner)
  }

  planned(name: string, standing: Planned): void {
    if (this.#excess.size > 0 && !isDeepStrictEqual(this.#standings.get(name), standing)) this.#checked = ''
    this.#standings.set(name, standing)
  }

  /** Whether this node needs the space of a copy, or cannot hide it. */
  isMoving(name: string): boolean {
    return this.#displacements.isMoving(name) || this.#excess.has(name) || this.exposures.has(name)
  }

  /** See `ReleaseConsent.promise`. */
  promise(copy: KeptCopy, peerId: PeerId, ownId: PeerId): boolean {
    const name = keptName(copy)
    return (
      !this.#releasing.has(name) &&
      !this.#options.isDamaged(copy) &&
      this.#consent.promise(name, peerId, ownId)
    )
  }

  isChanging(name: string): boolean {
    return this.#jobs.has(name) || this.#releasing.has(name)
  }

  /** Call when a copy has left the store. Returns whether that was not this node's own doing. */
  noteGone(name: string): boolean {
    for (const known of [this.#standings, this.#displacements, this.exposures]) known.delete(name)
    if (this.#releasing.has(name)) return false
    this.#refusals.removed(name)
    return true
  }

  /** Decides on a request for a copy, and starts it. Never rejects. */
  async take(image: KeptImage, standing: Standing, mayDisplace: boolean): Promise<KeepResponse> {
    const { local, policy, clock, blobsOf } = this.#options
    const name = keptName(image)
    const isTaken = () => this.#jobs.has(name) || local.copy(name) !== undefined
    const terms = lastTermsOf(policy(), image)
    if (terms === undefined || this.#isStopped) return 'declined'
    if (isTaken()) return 'accepted'
    if (terms.untilMs <= clock.wallMs()) {
      const registry = this.#planner.registryOf(image)
      if (registry === undefined) return 'busy'
      if (registry === 'up') return 'declined'
    }
    const refusal = this.#refusals.of(image)
    if (refusal !== undefined) return refusal
    if (this.#deciding >= maxJobs || this.#isBusy(!local.contentOf(image).isComplete)) return 'busy'
    this.#deciding += 1
    try {
      const blobs = await blobsOf(image)
      if (blobs === undefined) return 'failed'
      const untilMs = Math.floor(clock.wallMs()) + lease.durationMs
      const copy = { ...mergeKept(image), reason: terms.reason, untilMs }
      return await this.#decide(async () =>
        isTaken() ? 'accepted' : this.#admit({ copy, blobs, ...standing }, mayDisplace),
      )
    } catch (error) {
      this.#options.log.warn({ image: name, error: describeError(error) }, 'cannot keep an image')
      return 'failed'
    } finally {
      this.#deciding -= 1
    }
  }

  /** Rewrites have their own limit, so that many of them cannot keep a first copy out. */
  #isBusy(isDownload: boolean, isRewrite = false): boolean {
    const isAlike = ([name, job]: [string, Job]) =>
      job.isDownload === isDownload && (this.#options.local.copy(name) !== undefined) === isRewrite
    return [...this.#jobs].filter(isAlike).length >= maxJobs
  }

  #decide<T>(decision: () => Promise<T>): Promise<T> {
    return this.#queues.decisions.run(() => decision().finally(() => this.#consent.end()))
  }

  /** Returns whether other keepers have confirmed every copy that is not the last. The others become last copies in `holdings`. */
  async #areConfirmed(chosen: readonly SizedCopy[], holdings: SizedCopy[]): Promise<boolean> {
    const denied = new Set(
      await this.#consent.ask(chosen.flatMap(({ copy, role }) => (role === 'last' ? [] : copy))),
    )
    for (const [index, holding] of holdings.entries())
      if (denied.has(holding.copy)) holdings[index] = { ...holding, role: 'last', isUnsure: true }
    return denied.size === 0
  }

  /** A last copy first tries to move. */
  #mayGo({ copy, role, isUnsure }: SizedCopy): boolean {
    return role !== 'last' || (!isUnsure && this.#standings.get(keptName(copy))?.isStranded === true)
  }

  async #admit(added: SizedCopy, mayDisplace: boolean): Promise<KeepResponse> {
    const { local, disk } = this.#options
    this.#disk = (await disk()) ?? this.#disk
    if (this.#budgetBytes(0)[added.copy.reason] === 0) return 'full'
    const arriving = [...this.#jobs].flatMap(([name, job]) => (local.copy(name) ? [] : job))
    const [holdings, space] = [[...this.#holdings(), ...arriving], this.#space()]
    const isAtLimit = holdings.length >= space.maxCopies
    for (;;) {
      const displaced = admit(added, holdings, space)
      if (displaced === undefined) return isAtLimit ? 'at-limit' : 'full'
      if (this.#displacements.protect(displaced, holdings)) continue
      if (!mayDisplace && displaced.some(({ role }) => role !== 'surplus')) return 'crowded'
      if (displaced.some(({ copy }) => this.#jobs.has(keptName(copy)))) return 'busy'
      if (!displaced.every((one) => this.#mayGo(one) && this.#displacements.allows(one))) {
        this.#displacements.move(displaced)
        this.#planner.onChange()
        return 'busy'
      }
      if (!(await this.#areConfirmed(displaced, holdings))) continue
      await this.#releaseForSpace(displaced, isAtLimit ? 'copy-limit' : 'displaced')
      const isDownload = !local.contentOf(added.copy).isComplete
      this.#start({ isDownload, ...added }, () => this.#planner.tagsOf(added.copy))
      return 'accepted'
    }
  }

  /**
   * Rewrites the record and the tags of a copy, and its damaged blobs.
   * @param masked the blobs that must be masked afterwards
   */
  update(copy: KeptCopy, tags: readonly string[], masked: readonly Digest[]): void {
    const isDownload = this.#options.isDamaged(copy)
    const canMask = this.exposures.neededBytes(masked) === 0
    const fits = canMask && (!isDownload || spareBytes(this.#disk, this.#limits().write) > 0)
    if (fits && !this.#isBusy(isDownload, true) && this.#refusals.of(copy) === undefined)
      this.#start({ copy, blobs: [], isDownload, ...unknownStanding }, () => tags)
  }

  #start(holding: Omit<Job, 'controller'>, tags: () => readonly string[]): void {
    if (this.#isStopped) return
    const { local, save, log } = this.#options
    const { copy, blobs } = holding
    const name = keptName(copy)
    const isNew = local.copy(name) === undefined
    const downloadBytes = distinctBytes(blobs.filter(({ digest }) => local.blob(digest) === undefined))
    const controller = new AbortController()
    const job: Job = { ...holding, controller }
    this.#jobs.set(name, job)
    void this.#queues[holding.isDownload ? 'downloads' : isNew ? 'writes' : 'rewrites'].run(async () => {
      try {
        controller.signal.throwIfAborted()
        if (isNew || local.copy(name) !== undefined) job.saving = save(copy, tags, controller.signal)
        await job.saving
        if (local.copy(name) !== undefined) this.#refusals.saved(name)
        if (isNew) log.info({ image: name, reason: copy.reason, downloadBytes }, 'kept a copy of an image')
      } catch (error) {
        // If another node is downloading the missing layers, the response is `busy`. With `failed`, `status` would report that no node
        // has the layers, and would advise a repair.
        const response = controller.signal.aborted
          ? 'full'
          : error instanceof ClaimedError
            ? 'busy'
            : 'failed'
        this.#refusals.failed(name, response, !isNew)
        if (response === 'failed')
          log.warn({ image: name, error: describeError(error) }, 'cannot keep an image')
      }
      this.#jobs.delete(name)
      this.#planner.onChange(name)
    })
  }

  /**
   * Also gives up a private copy that stays exposed.
   * @param surplus these go only if another keeper confirms its copy
   * @throws StarlingError STORE_UNAVAILABLE
   */
  release(unwanted: readonly KeptCopy[], surplus: readonly KeptCopy[]): Promise<void> {
    return this.#decide(async () => {
      const denied = await this.#consent.ask(surplus)
      await this.#release([...unwanted, ...surplus.filter((copy) => !denied.includes(copy))], 'not-needed')
      if (this.exposures.isEmpty) return
      const holdings = this.#holdings()
      const mayGo = async (some: readonly SizedCopy[]) =>
        some.every((one) => this.#mayGo(one)) && this.#areConfirmed(some, holdings)
      await this.#releaseForSpace(await this.exposures.remedy(holdings, this.#space(), mayGo), 'no-space')
    })
  }

  async #releaseForSpace(holdings: readonly SizedCopy[], cause: LossCause): Promise<void> {
    const { local, onLoss } = this.#options
    try {
      await this.#release(
        holdings.map(({ copy }) => copy),
        cause,
      )
    } finally {
      for (const { copy, role } of holdings)
        if (role === 'last' && !local.copy(keptName(copy))) onLoss?.(copy, cause)
    }
  }

  async #release(copies: readonly KeptCopy[], cause: string): Promise<void> {
    if (copies.length === 0) return
    const names = copies.map(keptName)
    for (const name of names) this.#releasing.add(name)
    try {
      const jobs = names.flatMap((name) => this.#jobs.get(name) ?? [])
      for (const { controller } of jobs) controller.abort()
      await Promise.all(jobs.map(({ saving }) => saving?.catch(() => {})))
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
    return this.#decide(async () => {
      const { policy } = this.#options
      const [disk, limits] = [this.#peak ?? (await this.#options.disk()), this.#limits()]
      // A failed measurement must not look like a budget of zero.
      if (disk === undefined && this.#disk !== undefined) return
      this.#disk = disk
      const isFull = spareBytes(disk, limits.write) === 0
      for (const { copy, controller, isDownload } of this.#jobs.values())
        if (isDownload && (isFull || !lastTermsOf(policy(), copy))) controller.abort()
      const isTight = disk !== undefined && spareBytes(disk, limits.release) === 0
      const level = isTight && [revision, Math.round((1000 * disk.freeBytes) / disk.sizeBytes)]
      const state = JSON.stringify([
        this.#budgetBytes(Infinity),
        policy().maxCopies,
        level,
        this.#isUseKnown(),
      ])
      if (state === this.#checked) return
      const isRetry = this.#peak !== undefined
      this.#peak = !isRetry && isCritical(disk, limits) ? disk : undefined
      this.#checked = state
      await this.#releaseExcess().catch((error) => {
        this.#checked = ''
        throw error
      })
      this.#peak = undefined
    })
  }

  async #releaseExcess(): Promise<void> {
    const [holdings, space] = [this.#holdings(), this.#space()]
    // A node without copies has no standings, but still knows which images are in use.
    this.#isDiskShort = isDiskShort(holdings, { ...space, isUseKnown: this.#options.local.isUseKnown })
    for (;;) {
      const { urgent, overBudget, pressed } = excess(holdings, space)
      const all = [...urgent, ...overBudget, ...pressed]
      if (!(await this.#areConfirmed(all, holdings))) {
        this.#checked = ''
        continue
      }
      const going = [
        ...urgent,
        ...overBudget.filter((one) => this.#mayGo(one)),
        ...pressed.filter(({ role }) => role !== 'last'),
      ]
      const staying = new Set(all).difference(new Set(going))
      const names = new Set(staying.values().map(({ copy }) => keptName(copy)))
      if (!isDeepStrictEqual(names, this.#excess)) this.#planner.onChange()
      this.#excess = names
      return this.#releaseForSpace(going, holdings.length > space.maxCopies ? 'copy-limit' : 'no-space')
    }
  }

  #limits() {
    return this.#options.policy().diskLimits
  }

  #isUseKnown(): boolean {
    return this.#options.local.isUseKnown && this.#standings.size > 0 && this.#planner.cluster() !== undefined
  }

  #budgetBytes(unknownBytes: number): Space['budgetBytes'] {
    return budgetsOf(this.#options.policy(), this.#disk?.sizeBytes, unknownBytes)
  }

  #space(): Space {
    return spaceOf(this.#options, this.#disk, this.#isUseKnown())
  }

  #holdings(): SizedCopy[] {
    return holdingsOf(this.#options, this.#standings)
  }

  /** The space above the critical limit at the last measurement, or 0 if that is unknown. */
  get headroomBytes(): number {
    return this.#disk ? spareBytes(this.#disk, this.#limits().critical) : 0
  }

  /** The budget and the result of `isDiskShort`, at the last check of the space. */
  get capacity(): { readonly budgetBytes: number; readonly isDiskShort: boolean } {
    const { use, rule } = this.#budgetBytes(0)
    return { budgetBytes: use + rule, isDiskShort: this.#isDiskShort }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    for (const { controller } of this.#jobs.values()) controller.abort()
    await Promise.all(Object.values(this.#queues).map((queue) => queue.settled()))
  }
}
