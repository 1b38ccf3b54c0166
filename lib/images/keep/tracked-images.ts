import type { Changed } from '../../base/core/changes.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type KeptImage, keptName, mergeKept } from '../../base/core/kept-image.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import type { Announcer } from './announcer.ts'
import type { Keeper } from './keeper.ts'
import type { KeeperOptions } from './keeper-options.ts'
import type { KeepCluster } from './plan/cluster.ts'
import { type ImagePlan, type KeepFacts, planImage } from './plan/image-plan.ts'
import { recordInputs } from './plan/inputs.ts'
import { isForeign, type MaskRule, masksOf } from './plan/masks.ts'
import { firstMemory, type ImageMemory, momentOf, type PlanMoment } from './plan/memory.ts'
import { contentFacts } from './plan/placement.ts'
import { expiryOf, type KeepTerms } from './plan/policy.ts'
import type { ImageRequests, KeepRequests } from './requests.ts'
import { combine, holds, type Result } from './results.ts'
import type { Turns } from './turns.ts'
import type { WantedImages } from './wanted-images.ts'

/** An image whose copy has yet to change is planned again after this time. */
const pendingChangeMs = 10_000

interface Tracked extends ImageRequests {
  memory: ImageMemory
  /** Requests of peers that the copy does not reflect yet. */
  heard?: KeptImage | undefined
  isMoving?: boolean
  result?: Result
}

/** The inputs and the results of one plan. */
export interface KeepRound extends KeepFacts {
  /** Undefined while the containers are unknown. */
  readonly running: ReadonlySet<Digest> | undefined
  readonly masked: MaskRule
  readonly found: Record<'release' | 'spare', string[]>
}

/** Its view of the cluster records the inputs of the plan. */
type SearchPlan = ImagePlan & { readonly terms: KeepTerms; readonly cluster: KeepCluster }

interface Parts {
  readonly keeper: Keeper
  readonly announcer: Announcer
  readonly wanted: WantedImages
  readonly requests: KeepRequests
  readonly turns: Turns
}

/** Plans the images that this node uses or keeps, starts the resulting work, and caches each result. All names are `keptName`. */
export class TrackedImages {
  readonly #options: KeeperOptions
  readonly #parts: Parts
  readonly #started: PlanMoment
  readonly #tracked = new Map<string, Tracked>()
  #isStopped = false

  constructor(options: KeeperOptions, parts: Parts) {
    this.#options = options
    this.#parts = parts
    this.#started = momentOf(options.clock)
  }

  get isEmpty(): boolean {
    return this.#tracked.size === 0
  }

  has(name: string): boolean {
    return this.#tracked.has(name)
  }

  /** Notes a peer's record of a kept image for the next plan. */
  hear(image: KeptImage): void {
    const tracked = this.#track(keptName(image), image)
    tracked.heard = mergeKept(image, tracked.heard)
  }

  restartSearches(): void {
    for (const tracked of this.#tracked.values()) tracked.search = undefined
    this.#parts.turns.resume()
  }

  results() {
    return combine(this.#tracked.values().map(({ result }) => result))
  }

  /** Plans the builds of `firstUsed`, then the images whose turn it is, and then those whose last plan may no longer hold. */
  async plan(firstUsed: ReadonlySet<Digest>, changed: Changed, round: KeepRound): Promise<void> {
    const { wanted, turns } = this.#parts
    const added = [...this.#options.local.copyNames(), ...wanted.images.keys()].filter(
      (name) => !this.has(name),
    )
    const others = [
      ...added,
      ...this.#tracked.keys().filter((name) => this.#isDue(name, changed, round.nowMs)),
    ]
    const used = [...wanted.images].flatMap(([name, { digest }]) => (firstUsed.has(digest) ? name : []))
    const planned = new Set<string>()
    const names = Iterator.concat(
      new Set([...used, ...turns.takeContinuing()]),
      turns.takeWaiting(),
      others.values().filter((name) => !planned.has(name)),
    )
    await visitInSlices(names, this.#options.clock, (name) => {
      planned.add(name)
      if (!this.#isStopped) this.#planImage(name, round)
    })
  }

  stop(): void {
    this.#isStopped = true
  }

  #track(name: string, image: KeptImage): Tracked {
    return this.#tracked.getOrInsertComputed(name, () => ({
      memory: firstMemory(image, this.#started, momentOf(this.#options.clock)),
    }))
  }

  #isDue(name: string, changed: Changed, nowMs: number): boolean {
    const { result, heard } = this.#tracked.get(name) ?? {}
    // Not every change of access is reported, and such a copy's masks also depend on running pulls and on other copies.
    if (result?.reusable && this.#options.isPrivate(result.reusable)) return true
    return !holds(result, changed, nowMs) || heard !== undefined || this.#parts.keeper.isMoving(name)
  }

  #planImage(name: string, round: KeepRound): void {
    const { local, isDamaged } = this.#options
    const { keeper, announcer, turns, requests } = this.#parts
    const { found, policy, nowMs, wallMs } = round
    const [copy, wanted] = [local.copy(name), this.#parts.wanted.images.get(name)]
    const known = copy ?? wanted
    announcer.copy(name)
    if (known === undefined) {
      turns.forget(name)
      return void this.#tracked.delete(name)
    }
    const tracked = this.#track(name, known)
    // The record of an image in use lasts while its first copy is written.
    tracked.result = { dueMs: Infinity, unkept: tracked.result?.unkept }
    if (keeper.isChanging(name)) return
    const image = [wanted, tracked.heard].reduce<KeptImage>((a, b) => (b ? mergeKept(a, b) : a), known)
    const blobs = copy ? local.contentOf(copy).blobs : []
    const masked = copy ? round.masked(copy, blobs) : []
    if (copy) keeper.exposures.update(copy, masked)
    const held = copy && { copy, ...local.tagsOf(copy), isIntact: !isDamaged(copy), masks: masksOf(masked) }
    const [isMoving, runsHere] = [keeper.isMoving(name), round.running?.has(image.digest) === true]
    const { view: cluster, inputs } = recordInputs(round.cluster, image)
    const plan = planImage({ image, held, wanted, isMoving, runsHere }, { ...round, cluster }, tracked.memory)
    const { change, keepers, memory, terms } = plan
    if (!plan.isShort || keepers.length !== tracked.memory.keepers.length || isMoving !== tracked.isMoving)
      tracked.search = undefined
    Object.assign(tracked, { memory, isMoving })
    const times = [memory.releaseAtMs, memory.absentUntilMs, memory.mayRunUntilMs]
    if (change !== undefined) times.push(nowMs + pendingChangeMs)
    const result: Result = { dueMs: Math.min(...times.filter((dueMs) => dueMs > nowMs)) }
    tracked.result = result
    if (policy.used && !keepers[0] && expiryOf(policy.used, image.lastUsedMs) > wallMs) result.unkept = image
    if (change === undefined) tracked.heard = undefined
    else if (typeof change === 'string') found[change].push(name)
    else if (turns.request('rewrite', name)) {
      turns.use('rewrite')
      keeper.update(change.copy, change.tags, masked)
    }
    if (keeper.exposures.has(name)) result.exposed = image
    // A copy's tags are not passed on, because another keeper may have dropped one on command.
    if (plan.outdated.length > 0)
      requests.report(tracked, mergeKept({ ...image, tags: wanted?.tags ?? [] }), plan.outdated)
    if (plan.isShort && terms !== undefined) {
      result.dueMs = Math.min(result.dueMs, this.#search(tracked, image, { ...plan, terms, cluster }, round))
      if (keepers.length < terms.copies)
        result.short = { image, terms, copies: keepers.length, shortage: tracked.search?.shortage }
    }
    const isStranded = isMoving && tracked.search?.isExhausted === true
    if (copy !== undefined) keeper.planned(name, { isStranded, ...plan.standing })
    const isBusy = change !== undefined || isMoving || plan.outdated.length > 0
    if (blobs.some(({ digest }) => isForeign(local, digest))) result.reusable = image
    if (!isBusy) result.inputs = [...inputs]
  }

  /** Returns the time of the search's next step. */
  #search(tracked: Tracked, image: KeptImage, plan: SearchPlan, round: KeepRound): number {
    const { local, isDamaged } = this.#options
    const { terms, keepers, memory, standing, isRunning } = plan
    const { cluster, nowMs, wallMs } = round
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
    return this.#parts.requests.search(tracked, facts, flags, nowMs)
  }
}
