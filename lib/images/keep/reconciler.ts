import { type Changed, Changes } from '../../base/core/changes.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import { type KeptImage, keptName, mergeKept, type UseReport } from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Problem } from '../../base/core/problems.ts'
import { withoutKept } from '../../base/core/store-view.ts'
import { FailingTasks } from '../copies/failing-tasks.ts'
import { Announcer } from './announcer.ts'
import { Keeper } from './keeper.ts'
import type { KeepReconcilerOptions } from './keeper-options.ts'
import type { KeepRequest } from './messages.ts'
import { reportersOf } from './plan/cluster.ts'
import { type KeepFacts, shownTags } from './plan/image-plan.ts'
import { changedInputs } from './plan/inputs.ts'
import { maskRule } from './plan/masks.ts'
import { momentOf } from './plan/memory.ts'
import type { KeepResponse } from './plan/placement.ts'
import { resolutionMs } from './plan/policy.ts'
import { registryStates } from './registry-states.ts'
import { KeepRequests } from './requests.ts'
import type { KeepState } from './status.ts'
import { type KeepRound, TrackedImages } from './tracked-images.ts'
import { Turns } from './turns.ts'
import { WantedImages } from './wanted-images.ts'

/** A plan of all images notices the end of a period or of an outage, and renews the leases. */
const completeIntervalMs = 600_000
/** The changes of a busy cluster may take this share of the time, but wait no longer than the limit. */
const pace = { maxShare: 0.005, maxWaitMs: 10_000 }

/** Maintains the copies that `keepUsed` and `keep` require of this node's images. It has no timer: its owner calls `step`. */
export class KeepReconciler {
  readonly #options: KeepReconcilerOptions
  readonly #keeper: Keeper
  readonly #tracked: TrackedImages
  readonly wanted: WantedImages
  readonly #announcer: Announcer
  readonly #tasks: FailingTasks
  readonly #turns = new Turns()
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
  #planning: Promise<void> | undefined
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
      onChange: (name) => (name === undefined ? this.#planAt(-Infinity) : this.#turns.continue(name)),
      tagsOf(image) {
        const cluster = options.cluster()
        return cluster === undefined ? [] : shownTags(image, cluster)
      },
    })
    const requests = new KeepRequests({
      turns: this.#turns,
      send: (node, request) =>
        node.peerId === options.cluster()?.self.peerId ? this.receive(request) : options.send(node, request),
      onFailedUpdate: () => this.#planAt(options.clock.monotonicMs() + pace.maxWaitMs),
    })
    const parts = {
      keeper: this.#keeper,
      announcer: this.#announcer,
      wanted: this.wanted,
      turns: this.#turns,
    }
    this.#tracked = new TrackedImages(options, { ...parts, requests })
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
    this.#tracked.restartSearches()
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
    this.#tracked.hear(image)
    this.schedule()
    return 'accepted'
  }

  /** Checks the disk, and plans if that is due. It does not wait for downloads or peers. Never rejects. */
  async step(): Promise<void> {
    const { policy, clock, local } = this.#options
    const { used, rules } = policy()
    const isUnused = used === undefined && rules === undefined && local.copyNames().length === 0
    if (this.#isStopped || (isUnused && this.#tracked.isEmpty)) return
    await this.checkSpace()
    if (!this.#isStopped && this.#planning === undefined) {
      this.#turns.renew(clock.monotonicMs())
      if (clock.monotonicMs() >= this.#dueMs || this.#turns.hasDue || local.hasFirstUsed) {
        this.#planning = this.#attempt('cannot update the kept copies', () => this.#plan()).finally(() => {
          this.#planning = undefined
        })
      }
    }
    await this.#planning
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

  /** Plans every image whose inputs have changed, or whose turn it is. */
  async #plan(): Promise<void> {
    const { local, clock } = this.#options
    const cluster = this.#options.cluster()
    if (cluster === undefined) return
    const found: KeepRound['found'] = { release: [], spare: [] }
    const facts = {
      policy: this.#options.policy(),
      cluster,
      found,
      reporters: reportersOf(cluster),
      registryOf: this.#registryOf,
      isUseKnown: local.isUseKnown,
      masked: maskRule(local, this.#options),
      ...momentOf(clock),
    }
    const [changed, firstUsed] = [this.#takeChanged(facts), local.takeFirstUsed()]
    this.#dueMs = this.#completeAtMs
    await this.wanted.update(changed, facts)
    this.#usedBytes = local.keptBytes()
    await this.#tracked.plan(firstUsed, changed, { ...facts, running: this.#running })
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

  #report(facts: KeepFacts): void {
    const { dueMs, unkept, ...reported } = this.#tracked.results()
    this.#planAt(dueMs)
    this.#reported = reported
    const running = [...this.wanted.images.values()].filter(({ digest }) => this.#running?.has(digest))
    this.#announcer.use(unkept, this.#running && running, facts)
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
    this.#tracked.stop()
    await Promise.all([this.#keeper.stop(), this.#planning])
  }
}
