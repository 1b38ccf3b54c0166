import type { ImportProgress } from '../../archive/import-archive.ts'
import { describeError } from '../../core/errors.ts'
import type { Clock, Logger } from '../../core/ports.ts'
import type { Problem } from '../../core/problems.ts'
import {
  type Build,
  buildFor,
  type DiskUsage,
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
} from '../desired/entries.ts'
import { importProblem } from '../desired/health.ts'
import {
  type BuildState,
  type Change,
  type CopyRole,
  type ImportCluster,
  type LocalImports,
  type Mark,
  type Plan,
  reconcile,
} from '../desired/reconcile.ts'

const retryMs = { first: 10_000, max: 300_000 } as const
const maxProblems = 20

/** The state that a node persists. */
export interface SavedEntries {
  readonly entries: readonly Entry[]
  readonly removing: readonly string[]
}

export interface ReconcilerOptions {
  readonly platform: string
  /** Undefined while the node shares nothing, or its store is unavailable. */
  readonly cluster: () => ImportCluster | undefined
  readonly announce: (marks: readonly Mark[]) => void
  readonly disk: () => Promise<DiskUsage | undefined>
  readonly list: () => Promise<LocalImports>
  readonly apply: (
    change: Change,
    signal: AbortSignal,
    onProgress: (progress: ImportProgress) => void,
  ) => Promise<void>
  /** Never rejects. */
  readonly save: (state: SavedEntries) => Promise<void>
  readonly clock: Clock
  readonly log: Logger
}

/** This node's part in one build. */
export interface BuildProgress extends BuildState {
  readonly isPending: boolean
  readonly failure: string | undefined
  readonly download: ImportProgress | undefined
}

interface Running {
  readonly change: Change
  readonly controller: AbortController
  done?: Promise<void>
  download?: ImportProgress
}

const idOf = (change: Change) =>
  `${change.type} ${change.type === 'remove' ? change.name : keyOf(change.build)}`

/** Holds a node's entries, and applies the changes of `reconcile` one at a time. It has no timer: its owner calls `step`. */
export class ImportReconciler {
  readonly #options: ReconcilerOptions
  #entries: readonly Entry[] = []
  /** The build of each name that this node's pods run. */
  #native = new Map<string, Build | undefined>()
  #removing = new Set<string>()
  readonly #roles = new Map<string, CopyRole>()
  readonly #failures = new Map<string, { message: string; waitMs: number; untilMs: number }>()
  #plan: Plan = { changes: [], marks: [], states: [], since: new Map() }
  #local: LocalImports = { tags: new Map(), pins: [] }
  #isListed = false
  #running: Running | undefined
  #stepping: Promise<void> | undefined
  #isStepDue = false
  #isStopped = false

  constructor(options: ReconcilerOptions) {
    this.#options = options
  }

  entries(): readonly Entry[] {
    return this.#entries
  }

  pins(): readonly Build[] {
    return this.#local.pins
  }

  buildOf(name: string): Build | undefined {
    return this.#native.get(name)
  }

  /** The build that this node is storing. */
  storing(): Build | undefined {
    const change = this.#running?.change
    return change?.type === 'pin' || change?.type === 'tag' ? change.build : undefined
  }

  /** Whether another `step` has no effect until the store or the cluster changes. */
  isSettled(): boolean {
    return this.#isListed && this.#plan.since.size + this.#plan.changes.length === 0
  }

  restore({ entries, removing }: SavedEntries): void {
    this.#removing = new Set(removing)
    this.#setEntries(mergeEntries(entries))
  }

  /** Merges and persists the operator's entries. */
  async declare(entries: readonly Entry[], role?: CopyRole): Promise<void> {
    for (const entry of entries) if (role !== undefined) this.#roles.set(keyOf(entry), role)
    const before = this.#entries.map(keyOf).join()
    this.#setEntries(mergeEntries([...this.#entries, ...entries]))
    if (this.#entries.map(keyOf).join() !== before) await this.#save()
  }

  #setEntries(entries: readonly Entry[]): void {
    const byName = Map.groupBy(entries.filter(isBuild), ({ name }) => name)
    // A removal applies once, and only where the import was known. Other nodes may have the name from a registry.
    this.#removing = new Set([...this.#removing, ...this.#native.keys()].filter((name) => !byName.has(name)))
    this.#native = new Map(
      [...byName].map(([name, builds]) => [name, buildFor(builds, this.#options.platform)]),
    )
    this.#entries = entries
    this.#isListed = false
    const keys = new Set(entries.map(keyOf))
    for (const key of this.#roles.keys()) if (!keys.has(key)) this.#roles.delete(key)
    const change = this.#running?.change
    // The change may be waiting for the lock of the import that has made it obsolete.
    if (change !== undefined && !(change.type !== 'remove' && keys.has(keyOf(change.build))))
      this.#running?.controller.abort()
  }

  #save(): Promise<void> {
    return this.#options.save({ entries: this.#entries, removing: [...this.#removing] })
  }

  storeChanged(): void {
    this.#isListed = false
  }

  /** Plans again, and starts the next change without waiting for it. Never rejects. */
  step(): Promise<void> {
    this.#isStepDue = true
    this.#stepping ??= (async () => {
      while (this.#isStepDue) {
        this.#isStepDue = false
        await this.#step().catch((error) => {
          this.#isListed = false
          this.#options.log.debug({ error: describeError(error) }, 'cannot list the imported images')
        })
      }
      this.#stepping = undefined
    })()
    return this.#stepping
  }

  async #step(): Promise<void> {
    const { platform, clock, announce } = this.#options
    if (this.#isStopped || this.#options.cluster() === undefined) return
    const disk = await this.#options.disk()
    while (!this.#isListed) await this.#list()
    const cluster = this.#options.cluster()
    if (this.#isStopped || cluster === undefined) return
    const nowMs = clock.monotonicMs()
    const isPaused = (change: Change) => nowMs < (this.#failures.get(idOf(change))?.untilMs ?? 0)
    const own = { entries: this.#entries, removing: this.#removing, roles: this.#roles, local: this.#local }
    this.#plan = reconcile({ ...own, cluster, platform, disk, isPaused, since: this.#plan.since, nowMs })
    announce(this.#plan.marks)
    for (const { build, pinned } of this.#roles.size === 0 ? [] : this.#plan.states) {
      const fulfilled = pinned.includes(cluster.self.name) ? 'hold' : 'release'
      if (this.#roles.get(keyOf(build)) === fulfilled) this.#roles.delete(keyOf(build))
    }
    for (const [id, { untilMs }] of this.#failures)
      if (nowMs > untilMs + retryMs.max) this.#failures.delete(id)
    const change = this.#plan.changes.find((one) => !isPaused(one))
    if (change === undefined || this.#running !== undefined) return
    const running: Running = { change, controller: new AbortController() }
    this.#running = running
    running.done = this.#apply(running)
  }

  /** A pin without an entry is from version 0.6.0, or has outlasted the data directory. */
  async #list(): Promise<void> {
    this.#isListed = true
    this.#local = await this.#options.list()
    const known = new Set(this.#entries.filter(isBuild).map(({ name, digest }) => `${name} ${digest}`))
    const unknown = this.#local.pins.filter(({ name, digest }) => !known.has(`${name} ${digest}`))
    const merged = mergeEntries([...this.#entries, ...unknown])
    if (unknown.some((pin) => merged.includes(pin))) await this.declare(unknown)
  }

  async #apply(running: Running): Promise<void> {
    const { apply, clock, log } = this.#options
    const { change, controller } = running
    const id = idOf(change)
    const { name, digest } =
      change.type === 'remove' ? { name: change.name, digest: undefined } : change.build
    const fields = { change: change.type, image: name, digest }
    try {
      await apply(change, controller.signal, (progress) => {
        running.download = progress
      })
      this.#failures.delete(id)
      if (change.type === 'remove' && this.#removing.delete(name)) await this.#save()
      log.info(fields, 'applied an import to the store')
    } catch (error) {
      if (!controller.signal.aborted) {
        const message = describeError(error)
        const waitMs = Math.min(retryMs.max, 2 * (this.#failures.get(id)?.waitMs ?? 0) || retryMs.first)
        this.#failures.set(id, { message, waitMs, untilMs: clock.monotonicMs() + waitMs })
        if (change.type === 'pin') this.#roles.delete(keyOf(change.build))
        log.warn({ ...fields, error: message }, 'cannot apply an import to the store')
      }
    }
    this.#running = undefined
    this.#isListed = false
    void this.step()
  }

  /** Describes entries that this node may not have, without acting on them. */
  preview(entries: readonly Entry[], cluster: ImportCluster): BuildState[] {
    const idle = {
      removing: new Set<string>(),
      roles: new Map(),
      since: new Map(),
      isPaused: () => true,
      nowMs: 0,
    }
    return reconcile({
      ...idle,
      entries,
      cluster,
      local: this.#local,
      platform: this.#options.platform,
      disk: undefined,
    }).states
  }

  progress(): BuildProgress[] {
    const changing = new Set(this.#plan.changes.map((one) => (one.type === 'remove' ? one : one.build).name))
    const storing = this.storing()
    return this.#plan.states.map((state) => {
      const { name } = state.build
      const key = keyOf(state.build)
      return {
        ...state,
        isPending:
          changing.has(name) ||
          storing?.name === name ||
          state.outdatedMs >= 0 ||
          this.#roles.get(key) === 'hold',
        failure: (this.#failures.get(`pin ${key}`) ?? this.#failures.get(`tag ${key}`))?.message,
        download: storing?.name === name ? this.#running?.download : undefined,
      }
    })
  }

  problems(isRecorded: (build: Build) => boolean): Problem[] {
    const cluster = this.#plan.since.size === 0 ? undefined : this.#options.cluster()
    if (cluster === undefined) return []
    const all = this.progress().flatMap(
      (state) =>
        importProblem(state, { cluster, failure: state.failure, isRecorded: isRecorded(state.build) }) ?? [],
    )
    return [...Map.groupBy(all, ({ code }) => code).values()].flatMap((group) => group.slice(0, maxProblems))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#running?.controller.abort()
    await Promise.all([this.#stepping, this.#running?.done])
  }
}
