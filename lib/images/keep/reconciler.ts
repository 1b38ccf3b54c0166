import { type Changed, Changes } from '../../base/core/changes.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type KeptImage, keptName, mergeKept, type UseReport } from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Problem } from '../../base/core/problems.ts'
import { withoutKept } from '../../base/core/store-view.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import { FailingTasks } from '../copies/failing-tasks.ts'
import { Announcer } from './announcer.ts'
import { Keeper } from './keeper.ts'
import type { KeepReconcilerOptions } from './keeper-options.ts'
import type { KeepRequest } from './messages.ts'
import { type KeepCluster, reportersOf } from './plan/cluster.ts'
import { type ImagePlan, type KeepFacts, planImage, shownTags } from './plan/image-plan.ts'
import { changedInputs, recordInputs } from './plan/inputs.ts'
import { isForeign, type MaskRule, maskRule, masksOf } from './plan/masks.ts'
import { firstMemory, type ImageMemory } from './plan/memory.ts'
import { contentFacts, type KeepResponse } from './plan/placement.ts'
import { expiryOf, type KeepTerms, resolutionMs } from './plan/policy.ts'
import { registryStates } from './registry-states.ts'
import { type ImageRequests, KeepRequests } from './requests.ts'
import { combine, holds, type Result } from './results.ts'
import type { KeepState } from './status.ts'
import { WantedImages } from './wanted-images.ts'

/** A plan of all images notices the end of a period or of an outage, and renews the leases. */
const completeIntervalMs = 600_000
/** The changes of a busy cluster may take this share of the time, but wait no longer than the limit. */
const pace = { maxShare: 0.005, maxWaitMs: 10_000 }

interface Tracked extends ImageRequests {
  memory: ImageMemory
  /** Requests of peers that the copy does not reflect yet. */
  heard?: KeptImage | undefined
  isMoving?: boolean
  result?: Result
}

/** The inputs and the results of one plan. */
interface Round extends KeepFacts {
  readonly masked: MaskRule
  readonly requests: KeepRequests
  readonly found: Record<'release' | 'spare', string[]>
}

/** Its view of the cluster records the inputs of the plan. */
type SearchPlan = ImagePlan & { readonly terms: KeepTerms; readonly cluster: KeepCluster }

/** Maintains the copies that `keepUsed` and `keep` require of this node's images. It has no timer: its owner calls `step`. */
export class KeepReconciler {
  readonly #options: KeepReconcilerOptions
  readonly #keeper: Keeper
  readonly #started: { readonly nowMs: number; readonly wallMs: number }
  /** By `keptName`. */
  readonly #tracked = new Map<string, Tracked>()
  readonly wanted: WantedImages
  readonly #announcer: Announcer
  readonly #tasks: FailingTasks
  /** The inputs that have changed since the last plan. */
  readonly #changes = new Changes()
  #reported: Pick<KeepState, 'short' | 'exposed'> = { short: [] }
  #usedBytes = 0
  /** Counts the changes of local images, of their use and of the settings. */
  #revision = 1
  #listedRevision = 0
  #completeAtMs = -Infinity
  #dueMs = -Infinity
  #pacedMs = -Infinity
  /** Undefined while the containers are unknown. */
  #running: ReadonlySet<Digest> | undefined
  readonly #registryOf: KeepFacts['registryOf']
  #needsSweep = true
  #stepping: Promise<void> | undefined
  #checking: Promise<void> | undefined
  #isStopped = false

  constructor(options: KeepReconcilerOptions) {
    this.#options = options
    this.wanted = new WantedImages(options)
    this.#announcer = new Announcer(options)
    this.#tasks = new FailingTasks(options)
    const check = async (image: KeptImage) => (this.#isStopped ? 'down' : options.checkRegistry(image))
    this.#registryOf = registryStates(check, options.clock, (repository) => {
      this.#changes.add([repository])
      this.#planAt(-Infinity)
    })
    this.#keeper = new Keeper(options, {
      cluster: options.cluster,
      registryOf: this.#registryOf,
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
    const { local } = this.#options
    for (const name of local.apply(change)) {
      if (this.#keeper.noteGone(name)) this.#needsSweep = true
      // For a tracked image, the next plan withdraws the copy together with announcing its use.
      if (!this.#tracked.has(name)) this.#announcer.copy(name)
    }
    // The first announcement after a restart must already have the copies.
    if (change.type === 'snapshot') for (const name of local.copyNames()) this.#announcer.copy(name)
    if (change.type !== 'blob-put' && change.type !== 'blob-deleted' && withoutKept(change))
      this.#revision += 1
    this.schedule()
  }

  /** @param report undefined after a failed listing */
  used(report: UseReport | undefined): void {
    if (report === undefined) this.#options.local.useUnknown()
    else this.#options.local.used(report)
    this.#revision += 1
    this.schedule()
  }

  settingsChanged(): void {
    for (const tracked of this.#tracked.values()) tracked.search = undefined
    this.#revision += 1
    this.#changes.add(undefined)
    this.#planAt(-Infinity)
  }

  /** @param repositories see `CatalogService.onChanged` */
  clusterChanged(repositories?: Changed): void {
    this.#changes.add(changedInputs(repositories))
    this.schedule()
  }

  schedule(isUrgent = false): void {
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
    this.schedule()
    return 'accepted'
  }

  #track(name: string, image: KeptImage): Tracked {
    return this.#tracked.getOrInsertComputed(name, () => ({
      memory: firstMemory(image, this.#started, this.#now()),
    }))
  }

  /** Checks the disk, and plans if that is due. It does not wait for downloads or peers. Never rejects. */
  async step(): Promise<void> {
    const { policy, clock, local } = this.#options
    const { used, rules } = policy()
    const isUnused = used === undefined && rules === undefined && local.copyNames().length === 0
    if (this.#isStopped || (isUnused && this.#tracked.size === 0)) return
    await this.checkSpace()
    if (!this.#isStopped && clock.monotonicMs() >= this.#dueMs) {
      this.#stepping ??= this.#attempt('cannot update the kept copies', () => this.#plan()).finally(() => {
        this.#stepping = undefined
      })
    }
    await this.#stepping
  }

  /** Never rejects. */
  checkSpace(): Promise<void> {
    this.#checking ??= this.#attempt('cannot check the disk space of the kept copies', () =>
      this.#keeper.checkSpace(this.#revision),
    ).finally(() => {
      this.#checking = undefined
    })
    return this.#checking
  }

  get headroomBytes(): number {
    return this.#keeper.headroomBytes
  }

  async #attempt(failure: string, task: () => Promise<void>): Promise<void> {
    if (await this.#tasks.run(failure, task)) return
    this.#changes.add(undefined)
    this.#planAt(this.#options.clock.monotonicMs() + pace.maxWaitMs)
  }

  /** The failures that persist. */
  problems(): Problem[] {
    return this.#tasks.problems()
  }

  async #plan(): Promise<void> {
    const { local, clock, send } = this.#options
    const cluster = this.#options.cluster()
    if (cluster === undefined) return
    const policy = this.#options.policy()
    const found: Round['found'] = { release: [], spare: [] }
    const facts: Round = {
      policy,
      cluster,
      found,
      reporters: reportersOf(cluster),
      registryOf: this.#registryOf,
      isUseKnown: local.isUseKnown,
      masked: maskRule(local, this.#options),
      requests: new KeepRequests({
        send: (node, request) =>
          node.peerId === cluster.self.peerId ? this.receive(request) : send(node, request),
        replan: (when) => this.#planAt(when === 'next' ? -Infinity : clock.monotonicMs() + pace.maxWaitMs),
      }),
      ...this.#now(),
    }
    const changed = this.#takeChanged(facts)
    this.#dueMs = this.#completeAtMs
    await this.wanted.update(changed, facts)
    this.#usedBytes = local.keptBytes()
    const names = new Set([...local.copyNames(), ...this.wanted.images.keys(), ...this.#tracked.keys()])
    const due = [...names].filter((name) => this.#isDue(name, changed, facts.nowMs))
    await visitInSlices(due, clock, (name) => this.#isStopped || this.#planImage(name, facts))
    this.#report(facts)
    const nowMs = clock.monotonicMs()
    this.#pacedMs = nowMs + Math.min(pace.maxWaitMs, (nowMs - facts.nowMs) / pace.maxShare)
    const copiesOf = (some: readonly string[]) => some.flatMap((name) => local.copy(name) ?? [])
    await this.#keeper.release(copiesOf(found.release), copiesOf(found.spare))
    if (this.#needsSweep) await this.#options.sweep()
    this.#needsSweep = false
  }

  #takeChanged({ policy, nowMs }: KeepFacts): Changed {
    const { local } = this.#options
    if (nowMs >= this.#completeAtMs) this.#changes.add(undefined)
    this.#changes.add(local.takeChanged())
    if (this.#listedRevision !== this.#revision) {
      const running = local.isUseKnown ? local.running() : undefined
      this.#changes.add(running && this.#running?.symmetricDifference(running))
      this.#running = running
      this.#listedRevision = this.#revision
    }
    const changed = this.#changes.take()
    if (changed === undefined) this.#completeAtMs = nowMs + Math.min(completeIntervalMs, resolutionMs(policy))
    return changed
  }

  #isDue(name: string, changed: Changed, nowMs: number): boolean {
    const { result, heard } = this.#tracked.get(name) ?? {}
    // Not every change of access is reported, and such a copy's masks also depend on running pulls and on other copies.
    if (result?.reusable && this.#options.isPrivate(result.reusable)) return true
    return !holds(result, changed, nowMs) || heard !== undefined || this.#keeper.isMoving(name)
  }

  #report(facts: KeepFacts): void {
    const { dueMs, unkept, ...reported } = combine(this.#tracked.values().map(({ result }) => result))
    this.#planAt(dueMs)
    this.#reported = reported
    const running = [...this.wanted.images.values()].filter(({ digest }) => this.#running?.has(digest))
    this.#announcer.use(unkept, this.#running && running, facts)
  }

  #planImage(name: string, round: Round): void {
    const { local, isDamaged } = this.#options
    const { found, policy, nowMs, wallMs } = round
    const [copy, wanted] = [local.copy(name), this.wanted.images.get(name)]
    const known = copy ?? wanted
    this.#announcer.copy(name)
    if (known === undefined) return void this.#tracked.delete(name)
    const tracked = this.#track(name, known)
    // The record of an image in use lasts while its first copy is written.
    tracked.result = { dueMs: Infinity, unkept: tracked.result?.unkept }
    if (this.#keeper.isChanging(name)) return
    const image = [wanted, tracked.heard].reduce<KeptImage>((a, b) => (b ? mergeKept(a, b) : a), known)
    const blobs = copy ? local.contentOf(copy).blobs : []
    const masked = copy ? round.masked(copy, blobs) : []
    if (copy) this.#keeper.exposures.update(copy, masked)
    const held = copy && { copy, ...local.tagsOf(copy), isIntact: !isDamaged(copy), masks: masksOf(masked) }
    const [isMoving, runsHere] = [this.#keeper.isMoving(name), this.#running?.has(image.digest) === true]
    const { view: cluster, inputs } = recordInputs(round.cluster, image)
    const plan = planImage({ image, held, wanted, isMoving, runsHere }, { ...round, cluster }, tracked.memory)
    const { change, keepers, memory, terms } = plan
    if (!plan.isShort || keepers.length !== tracked.memory.keepers.length || isMoving !== tracked.isMoving)
      tracked.search = undefined
    Object.assign(tracked, { memory, isMoving })
    const times = [memory.releaseAtMs, memory.absentUntilMs, memory.mayRunUntilMs]
    if (change !== undefined) times.push(nowMs + pace.maxWaitMs)
    const result: Result = { dueMs: Math.min(...times.filter((dueMs) => dueMs > nowMs)) }
    tracked.result = result
    if (policy.used && !keepers[0] && expiryOf(policy.used, image.lastUsedMs) > wallMs) result.unkept = image
    if (change === undefined) tracked.heard = undefined
    else if (typeof change === 'string') found[change].push(name)
    else this.#keeper.update(change.copy, change.tags, masked)
    if (this.#keeper.exposures.has(name)) result.exposed = image
    // A copy's tags are not passed on, because another keeper may have dropped one on command.
    if (plan.outdated.length > 0)
      round.requests.report(tracked, mergeKept({ ...image, tags: wanted?.tags ?? [] }), plan.outdated)
    if (plan.isShort && terms !== undefined) {
      result.dueMs = Math.min(result.dueMs, this.#search(tracked, image, { ...plan, terms, cluster }, round))
      if (keepers.length < terms.copies)
        result.short = { image, terms, copies: keepers.length, shortage: tracked.search?.shortage }
    }
    const isStranded = isMoving && tracked.search?.isExhausted === true
    if (copy !== undefined) this.#keeper.planned(name, { isStranded, ...plan.standing })
    const isBusy = change !== undefined || isMoving || plan.outdated.length > 0
    if (blobs.some(({ digest }) => isForeign(local, digest))) result.reusable = image
    if (!isBusy) result.inputs = [...inputs]
  }

  /** Returns the time of the search's next step. */
  #search(tracked: Tracked, image: KeptImage, plan: SearchPlan, round: Round): number {
    const { local, isDamaged } = this.#options
    const { terms, keepers, memory, standing, isRunning } = plan
    const { cluster, nowMs, wallMs, requests } = round
    const isMove = tracked.isMoving === true && standing.role === 'last'
    if (nowMs < memory.waitsUntilMs && !isMove) return memory.waitsUntilMs
    const content = contentFacts(image, local, isDamaged(image), plan.cluster)
    const facts = { image, terms, keepers, ...content, cluster, wallMs }
    // A move that displaced a last copy could wait for the move of that one.
    const flags = {
      isRunning,
      isLast: isMove || keepers.length === 0,
      isSure: !isMove && nowMs >= memory.unsureUntilMs,
    }
    return requests.search(tracked, facts, flags, nowMs)
  }

  /** Undefined while neither setting is on. */
  state(): KeepState | undefined {
    const { used, rules } = this.#options.policy()
    if (used === undefined && rules === undefined) return undefined
    return {
      copies: this.#options.local.copyNames().length,
      usedBytes: this.#usedBytes,
      ...this.#keeper.capacity,
      unshared: this.wanted.unshared,
      ...this.#reported,
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all([this.#keeper.stop(), this.#stepping])
  }
}
