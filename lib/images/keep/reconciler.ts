import type { CatalogMark } from '../../base/core/cluster.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { describeError } from '../../base/core/errors.ts'
import { type KeptImage, keptName, mergeKept, type UseReport } from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { withoutKept } from '../../base/core/store-view.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import { expiryCheck } from './expiry.ts'
import { Keeper, type KeeperOptions } from './keeper.ts'
import type { KeepRequest } from './messages.ts'
import {
  type KeepCluster,
  type KeepNode,
  marksOf,
  reportersOf,
  reportingMark,
  runningMark,
  unkeptMarks,
} from './plan/cluster.ts'
import { type ImagePlan, type KeepFacts, planImage, shownTags } from './plan/image-plan.ts'
import type { LocalBuild } from './plan/local-images.ts'
import { type MaskRule, maskRule, masksOf } from './plan/masks.ts'
import { firstMemory, type ImageMemory } from './plan/memory.ts'
import type { KeepResponse } from './plan/placement.ts'
import { expiryOf, resolutionMs, ruleFor } from './plan/policy.ts'
import { distinctBytes } from './plan/space.ts'
import { type ImageRequests, KeepRequests } from './requests.ts'
import type { KeepState, ShortImage } from './status.ts'

/** Without any change, a plan only has to notice expiry. */
const idleIntervalMs = 600_000
/** The changes of a busy cluster may take this share of the time, but wait no longer than the limit. */
const pace = { maxShare: 0.005, maxWaitMs: 10_000 }

export interface KeepReconcilerOptions extends KeeperOptions {
  /** Undefined while the store is unavailable, or the catalog cannot carry marks. */
  readonly cluster: () => KeepCluster | undefined
  /** Selects a build's platform. Undefined if this node may not serve the build under that name. */
  readonly describe: (build: LocalBuild) => Promise<KeptImage | undefined>
  /** False if the registry is down, or if that is unknown. */
  readonly isRegistryUp: (image: KeptImage) => Promise<boolean>
  readonly announce: (marks: readonly CatalogMark[]) => void
  /** Announces the running images, and those in use that have no copy. */
  readonly announceUse?: (marks: readonly CatalogMark[]) => void
  readonly send: (node: KeepNode, request: Omit<KeepRequest, 'isPulling'>) => Promise<KeepResponse>
  /** See `KeptStore.sweep`. */
  readonly sweep: () => Promise<void>
}

interface Tracked extends ImageRequests {
  memory: ImageMemory
  /** Requests of peers that the copy does not reflect yet. */
  heard?: KeptImage | undefined
  isMoving?: boolean
}

/** The inputs and the results of one plan. */
interface Round extends KeepFacts {
  readonly masked: MaskRule
  readonly requests: KeepRequests
  readonly found: { short: ShortImage[] } & Record<'release' | 'spare', string[]> &
    Record<'unkept' | 'exposed', KeptImage[]>
}

/** Maintains the copies that `keepUsed` and `keep` require of this node's images. It has no timer: its owner calls `step`. */
export class KeepReconciler {
  readonly #options: KeepReconcilerOptions
  readonly #keeper: Keeper
  readonly #started: { readonly nowMs: number; readonly wallMs: number }
  /** By `keptName`. */
  readonly #tracked = new Map<string, Tracked>()
  #wanted = new Map<string, KeptImage>()
  #reported: Pick<KeepState, 'short' | 'exposed'> = { short: [] }
  #unshared: readonly LocalBuild[] = []
  #usedBytes = 0
  /** Counts the changes of local images, of their use and of the settings. */
  #revision = 1
  #listedRevision = 0
  #marked = ''
  #dueMs = -Infinity
  #pacedMs = -Infinity
  /** Undefined while the containers are unknown. */
  #running: ReadonlySet<Digest> | undefined
  readonly #mayExpire: KeepFacts['mayExpire']
  #needsSweep = true
  #stepping: Promise<void> | undefined
  #checking: Promise<void> | undefined
  #isStopped = false

  constructor(options: KeepReconcilerOptions) {
    this.#options = options
    this.#mayExpire = expiryCheck(options.isRegistryUp, options.clock, () => this.#planAt(-Infinity))
    this.#keeper = new Keeper(options, {
      cluster: options.cluster,
      confirm: (node, copy) =>
        options.send(node, { type: 'update', image: mergeKept(copy), isLeaving: true }),
      onChange: () => this.#planAt(-Infinity),
      tagsOf(image) {
        const cluster = options.cluster()
        return cluster === undefined ? [] : shownTags(image, cluster)
      },
    })
    this.#started = this.#now()
  }

  #now() {
    const { clock } = this.#options
    return { nowMs: clock.monotonicMs(), wallMs: Math.floor(clock.wallMs()) }
  }

  #planAt(dueMs: number): void {
    this.#dueMs = Math.min(this.#dueMs, dueMs)
  }

  storeChanged(change: StoreChange): void {
    for (const name of this.#options.local.apply(change))
      if (this.#keeper.noteGone(name)) this.#needsSweep = true
    // The first announcement after a restart must already have the copies.
    if (change.type === 'snapshot') this.#announce()
    if (change.type !== 'blob-put' && change.type !== 'blob-deleted' && withoutKept(change))
      this.#revision += 1
    this.clusterChanged()
  }

  /** @param report undefined after a failed listing */
  used(report: UseReport | undefined): void {
    if (report === undefined) this.#options.local.useUnknown()
    else this.#options.local.used(report)
    this.#revision += 1
    this.clusterChanged()
  }

  settingsChanged(): void {
    for (const tracked of this.#tracked.values()) tracked.search = undefined
    this.#revision += 1
    this.#planAt(-Infinity)
  }

  clusterChanged(isUrgent = false): void {
    this.#planAt(isUrgent ? -Infinity : this.#pacedMs)
  }

  /** Responds to a peer, or to this node itself. Never rejects. */
  async receive(
    { type, image: given, ...flags }: Omit<KeepRequest, 'isPulling'>,
    sender?: PeerId,
  ): Promise<KeepResponse> {
    const { clock, local } = this.#options
    const cluster = this.#options.cluster()
    if (!cluster?.nodes(given.registry).length) return 'declined'
    // A peer's wrong clock must not keep a copy for longer than the period.
    const image = { ...given, lastUsedMs: Math.min(given.lastUsedMs, Math.floor(clock.wallMs())) }
    const copy = local.copy(keptName(image))
    if (copy === undefined) {
      const standing = {
        role: flags.isLast ? 'last' : 'second',
        isRunning: flags.isRunning === true,
        isUnsure: !flags.isSure,
      } as const
      return type === 'update' ? 'declined' : this.#keeper.take(image, standing, type === 'displace')
    }
    if (flags.isLeaving && !(sender && this.#keeper.promise(copy, sender, cluster.self.peerId)))
      return 'declined'
    if (type !== 'update' && this.#options.isDamaged(copy)) return 'failed'
    const tracked = this.#track(keptName(image), image)
    tracked.heard = mergeKept(image, tracked.heard)
    this.clusterChanged()
    return 'accepted'
  }

  #track(name: string, image: KeptImage): Tracked {
    const tracked = this.#tracked.get(name) ?? { memory: firstMemory(image, this.#started, this.#now()) }
    this.#tracked.set(name, tracked)
    return tracked
  }

  /** Checks the disk, and plans if that is due. It does not wait for downloads or peers. Never rejects. */
  async step(): Promise<void> {
    const { policy, clock } = this.#options
    const { used, rules } = policy()
    const isUnused = used === undefined && rules === undefined && this.#marked === ''
    if (this.#isStopped || (isUnused && this.#tracked.size === 0)) return
    await this.checkSpace()
    if (!this.#isStopped && clock.monotonicMs() >= this.#dueMs) {
      this.#stepping ??= this.#plan()
        .catch((error) => this.#failed(error))
        .finally(() => {
          this.#stepping = undefined
        })
    }
    await this.#stepping
  }

  /** Never rejects. */
  checkSpace(): Promise<void> {
    this.#checking ??= this.#keeper
      .checkSpace(this.#revision)
      .catch((error) => this.#failed(error))
      .finally(() => {
        this.#checking = undefined
      })
    return this.#checking
  }

  #failed(error: unknown): void {
    const { clock, log } = this.#options
    this.#planAt(clock.monotonicMs() + pace.maxWaitMs)
    log.debug({ error: describeError(error) }, 'cannot update the kept copies')
  }

  #each<T>(items: Iterable<T>, visit: (item: T) => Promise<void> | undefined): Promise<unknown> {
    return visitInSlices(items, this.#options.clock, (item) => (this.#isStopped ? undefined : visit(item)))
  }

  async #plan(): Promise<void> {
    const { local, clock } = this.#options
    const cluster = this.#options.cluster()
    if (cluster === undefined) return
    const policy = this.#options.policy()
    const { send, announceUse } = this.#options
    const found: Round['found'] = { short: [], release: [], spare: [], unkept: [], exposed: [] }
    const facts: Round = {
      policy,
      cluster,
      found,
      reporters: reportersOf(cluster),
      mayExpire: (image) => this.#running !== undefined && this.#mayExpire(image),
      masked: maskRule(local, this.#options),
      requests: new KeepRequests({
        send: (node, request) =>
          node.peerId === cluster.self.peerId ? this.receive(request) : send(node, request),
        replan: (when) => this.#planAt(when === 'next' ? -Infinity : clock.monotonicMs() + pace.maxWaitMs),
      }),
      ...this.#now(),
    }
    this.#dueMs = facts.nowMs + Math.min(idleIntervalMs, resolutionMs(policy))
    if (this.#listedRevision !== this.#revision) await this.#listWanted(facts)
    this.#announce()
    const names = new Set([...local.copies().map(keptName), ...this.#wanted.keys()])
    await this.#each(names, (name) => void this.#planImage(name, facts))
    for (const name of this.#tracked.keys())
      if (!names.has(name) && !local.copy(name)) this.#tracked.delete(name)
    this.#reported = { short: found.short, exposed: found.exposed }
    announceUse?.([
      ...found.unkept.flatMap((image) => unkeptMarks(image, resolutionMs(policy))),
      ...this.#wanted
        .values()
        .filter(({ digest }) => this.#running?.has(digest))
        .flatMap((image) => (image.path.length === 0 ? [image] : [image, { ...image, path: [] }]))
        .map(runningMark),
      ...(this.#running ? cluster.registries().map(reportingMark) : []),
    ])
    const nowMs = clock.monotonicMs()
    this.#pacedMs = nowMs + Math.min(pace.maxWaitMs, (nowMs - facts.nowMs) / pace.maxShare)
    const copiesOf = (some: readonly string[]) => some.flatMap((name) => local.copy(name) ?? [])
    await this.#keeper.release(copiesOf(found.release), copiesOf(found.spare))
    if (this.#needsSweep) await this.#options.sweep()
    this.#needsSweep = false
  }

  async #listWanted({ policy, cluster, wallMs }: KeepFacts): Promise<void> {
    const { local, describe } = this.#options
    const revision = this.#revision
    const running = local.isUseKnown ? local.running() : undefined
    const wanted = new Map<string, KeptImage>()
    const unshared: LocalBuild[] = []
    await this.#each(local.builds(policy.rules ? 'all' : 'used', wallMs), async (build) => {
      const isCovered = (policy.used && build.lastUsedMs > 0) || ruleFor(policy, build)
      const image = isCovered ? await describe(build) : undefined
      if (image === undefined) return void (build.lastUsedMs > 0 && unshared.push(build))
      const tags = image.tags.map(({ tag, atMs }) => ({ tag, atMs: cluster.notedMs(image, tag) ?? atMs }))
      // Like a copy, the record keeps a tag that has moved on to another build.
      const all = [...tags, ...cluster.formerTags(image)]
      wanted.set(keptName(image), mergeKept({ ...image, tags: all }))
    })
    this.#wanted = wanted
    this.#unshared = unshared
    this.#running = running
    this.#listedRevision = revision
  }

  #announce(): void {
    const { local, isDamaged, announce } = this.#options
    const copies = local.copies()
    const intact = copies.filter((copy) => !isDamaged(copy))
    const state = copies.length === 0 ? '' : `${local.copiesRevision} ${intact.length}`
    if (state === this.#marked) return
    this.#marked = state
    this.#usedBytes = distinctBytes(copies.flatMap((copy) => local.contentOf(copy).blobs))
    announce(intact.flatMap(marksOf))
  }

  #planImage(name: string, round: Round): void {
    const { local, isDamaged } = this.#options
    const { found, nowMs } = round
    const [copy, wanted] = [local.copy(name), this.#wanted.get(name)]
    const known = copy ?? wanted
    if (known === undefined || this.#keeper.isChanging(name)) return
    const tracked = this.#track(name, known)
    const image = [wanted, tracked.heard].reduce<KeptImage>((a, b) => (b ? mergeKept(a, b) : a), known)
    const masked = copy ? round.masked(copy, local.contentOf(copy).blobs) : []
    const held = copy && { copy, ...local.tagsOf(copy), isIntact: !isDamaged(copy), masks: masksOf(masked) }
    const [isMoving, runsHere] = [this.#keeper.isMoving(name), this.#running?.has(image.digest) === true]
    const plan = planImage({ image, held, wanted, isMoving, runsHere }, round, tracked.memory)
    const { change, keepers, memory } = plan
    if (!plan.isShort || keepers.length !== tracked.memory.keepers.length || isMoving !== tracked.isMoving)
      tracked.search = undefined
    Object.assign(tracked, { memory, isMoving })
    const { used } = round.policy
    if (used && keepers.length === 0 && expiryOf(used, image.lastUsedMs) > round.wallMs)
      found.unkept.push(image)
    for (const dueMs of [memory.releaseAtMs, memory.absentUntilMs, memory.mayRunUntilMs])
      if (dueMs > nowMs) this.#planAt(dueMs)
    if (change === undefined) tracked.heard = undefined
    else if (typeof change === 'string') found[change].push(name)
    else if (!this.#keeper.update(change.copy, change.tags, masked)) found.exposed.push(image)
    if (change !== undefined) this.#planAt(nowMs + pace.maxWaitMs)
    if (wanted !== undefined && plan.outdated.length > 0)
      round.requests.report(tracked, wanted, plan.outdated)
    if (plan.isShort) this.#search(tracked, image, plan, round)
    const isStranded = isMoving && tracked.search?.isExhausted === true
    if (copy !== undefined) this.#keeper.planned(name, { isStranded, ...plan.standing })
  }

  #search(tracked: Tracked, image: KeptImage, plan: ImagePlan, round: Round): void {
    const { local, isDamaged, isPrivate } = this.#options
    const { terms, keepers, memory, standing, isRunning } = plan
    const { cluster, nowMs, wallMs, requests, found } = round
    if (terms === undefined) return
    const isMove = tracked.isMoving === true && standing.role === 'last'
    if (nowMs < memory.waitsUntilMs && !isMove) this.#planAt(memory.waitsUntilMs)
    else {
      const blobs = isDamaged(image) ? undefined : local.contentOf(image).blobs
      const facts = { image, terms, keepers, blobs, isPrivate: isPrivate(image), cluster, wallMs }
      // A move that displaced a last copy could wait for the move of that one.
      const flags = {
        isRunning,
        isLast: isMove || keepers.length === 0,
        isSure: !isMove && nowMs >= memory.unsureUntilMs,
      }
      this.#planAt(requests.search(tracked, facts, flags, nowMs))
    }
    if (keepers.length < terms.copies)
      found.short.push({ image, terms, copies: keepers.length, shortage: tracked.search?.shortage })
  }

  /** Undefined while neither setting is on. */
  state(): KeepState | undefined {
    const { used, rules } = this.#options.policy()
    if (used === undefined && rules === undefined) return undefined
    return {
      copies: this.#options.local.copies().length,
      usedBytes: this.#usedBytes,
      budgetBytes: this.#keeper.budgetBytes,
      unshared: this.#unshared,
      ...this.#reported,
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all([this.#keeper.stop(), this.#stepping])
  }
}
