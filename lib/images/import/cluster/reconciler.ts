import { isDeepStrictEqual } from 'node:util'
import type { ImportProgress } from '../../../base/archive/import-archive.ts'
import {
  type Build,
  buildFor,
  type Entry,
  isBuild,
  keyOf,
  mergeEntries,
  type Removal,
} from '../../../base/archive/import-entries.ts'
import { backoffMs } from '../../../base/core/backoff.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { describeError } from '../../../base/core/errors.ts'
import type { Clock, Logger } from '../../../base/core/ports.ts'
import type { Problem } from '../../../base/core/problems.ts'
import { ThrottledLog } from '../../../base/system/throttled-log.ts'
import { EntryArrivals } from '../desired/arrivals.ts'
import { type ImportCluster, isCompleteHere, type Mark } from '../desired/copies.ts'
import { importProblem, recordProblems } from '../desired/health.ts'
import type { BuildState, Change, CopyRole, LocalImports, Plan } from '../desired/plan.ts'
import { reconcile } from '../desired/reconcile.ts'
import { BuildBlobs, type ManifestSource } from './build-blobs.ts'

const backoff = { firstMs: 10_000, maxMs: 300_000 }
const maxProblems = 20

/** The state that a node persists. */
export interface SavedEntries {
  readonly entries: readonly Entry[]
  /** The names whose removal is pending. */
  readonly removing: readonly string[]
  /** The digests of their builds. Absent in a file from before version 0.8.0. */
  readonly digests?: Readonly<Record<string, readonly Digest[]>>
}

export interface ReconcilerOptions {
  readonly platform: string
  /** Undefined while the node shares nothing, or its store is unavailable. */
  readonly cluster: () => ImportCluster | undefined
  readonly announce: (marks: readonly Mark[]) => void
  readonly disk: () => Promise<DiskUsage | undefined>
  readonly readManifest: ManifestSource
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
  /** The error of the last attempt. A node that cannot pin a build still tries to move its tag. */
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
  readonly #failureLog: ThrottledLog
  #entries: readonly Entry[] = []
  /** The build of each name that this node's pods run. */
  #native = new Map<string, Build | undefined>()
  #removing = new Map<string, readonly Digest[]>()
  readonly #arrivals = new EntryArrivals()
  readonly #blobs: BuildBlobs
  #inspecting: Promise<void> | undefined
  readonly #roles = new Map<string, CopyRole>()
  readonly #failures = new Map<string, { message: string; count: number; untilMs: number }>()
  #plan: Plan = { changes: [], inspect: [], marks: [], states: [], since: new Map() }
  #local: LocalImports = { tags: new Map(), pins: [] }
  #isListed = false
  #running: Running | undefined
  #stepping: Promise<void> | undefined
  #isStepDue = false
  #isStopped = false

  constructor(options: ReconcilerOptions) {
    this.#options = options
    this.#failureLog = new ThrottledLog(options.log, options.clock)
    this.#blobs = new BuildBlobs(options.readManifest, options.clock)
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

  /** Whether the catalog shows the local copy of a build as incomplete or corrupt. */
  isDamaged(build: Build): boolean {
    const cluster = this.#options.cluster()
    return cluster !== undefined && !isCompleteHere(build, this.#blobs.get(build), cluster)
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

  /** @param recorded the content of the ConfigMap, if the node mounts it */
  async restore({ entries, removing, digests }: SavedEntries, recorded?: readonly Entry[]): Promise<void> {
    this.#removing = new Map(removing.map((name) => [name, digests?.[name] ?? []]))
    this.#setEntries(mergeEntries(entries))
    const saved = recorded && this.record(recorded)
    this.#arrivals.retain(new Set())
    await saved
  }

  /** Takes the current content of the ConfigMap. */
  record(entries: readonly Entry[]): Promise<void> {
    this.#arrivals.setRecorded(entries)
    return this.declare(entries)
  }

  /** The entries that the ConfigMap lacks. */
  unrecorded(): Entry[] {
    return this.#arrivals.unrecorded(this.#entries)
  }

  /** Merges and persists the operator's entries. */
  async declare(entries: readonly Entry[], role?: CopyRole): Promise<void> {
    for (const entry of entries) if (role !== undefined) this.#roles.set(keyOf(entry), role)
    const added = this.#merge(entries)
    this.#arrivals.add(added, this.#options.clock.monotonicMs())
    if (added.length > 0) await this.#save()
  }

  /** Declares a removal, and applies it even if this node never knew the import. */
  async remove(removal: Removal, digests: readonly Digest[]): Promise<void> {
    const { name } = removal
    await this.declare([removal])
    // A later import has replaced the removal.
    if (this.#native.has(name)) return
    this.#removing.set(name, [...new Set([...(this.#removing.get(name) ?? []), ...digests])])
    this.#failures.delete(`remove ${name}`)
    await this.#save()
  }

  /** Whether this node has yet to apply the removal of a build. */
  isRemoving(digest: Digest): boolean {
    return this.#removing.values().some((digests) => digests.includes(digest))
  }

  /** The removals that this node has yet to apply, with the error of the last attempt. */
  removals(): { name: string; failure: string | undefined }[] {
    return [...this.#removing.keys()].map((name) => ({
      name,
      failure: this.#failures.get(`remove ${name}`)?.message,
    }))
  }

  /** Returns the keys of the new entries. */
  #merge(entries: readonly Entry[]): string[] {
    const before = new Set(this.#entries.map(keyOf))
    const merged = mergeEntries([...this.#entries, ...entries])
    const added = merged.map(keyOf).filter((key) => !before.has(key))
    if (!isDeepStrictEqual(merged, this.#entries)) this.#setEntries(merged)
    return added
  }

  #setEntries(entries: readonly Entry[]): void {
    const byName = Map.groupBy(entries.filter(isBuild), ({ name }) => name)
    // A removal applies once, and only where the import was known. Other nodes may have the name from a registry.
    for (const { name, digest } of this.#entries.filter(isBuild))
      if (!byName.has(name)) this.#removing.set(name, [...(this.#removing.get(name) ?? []), digest])
    const removed = new Set(entries.flatMap(({ name }) => (byName.has(name) ? [] : name)))
    for (const name of this.#removing.keys()) if (!removed.has(name)) this.#removing.delete(name)
    this.#native = new Map(
      [...byName].map(([name, builds]) => [name, buildFor(builds, this.#options.platform)]),
    )
    this.#entries = entries
    this.#isListed = false
    const keys = new Set(entries.map(keyOf))
    for (const key of this.#roles.keys()) if (!keys.has(key)) this.#roles.delete(key)
    this.#arrivals.retain(keys)
    this.#blobs.retain(keys)
    const change = this.#running?.change
    // The change may be waiting for the lock of the import that has made it obsolete.
    if (change?.type === 'remove' ? byName.has(change.name) : change && !keys.has(keyOf(change.build)))
      this.#running?.controller.abort()
  }

  #save(): Promise<void> {
    const digests = Object.fromEntries(this.#removing)
    return this.#options.save({ entries: this.#entries, removing: Object.keys(digests), digests })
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
          this.#failureLog.warn('step', 'cannot list the imported images', () => ({
            error: describeError(error),
          }))
        })
      }
      this.#stepping = undefined
    })()
    return this.#stepping
  }

  async #step(): Promise<void> {
    const { clock, announce } = this.#options
    if (this.#isStopped || this.#options.cluster() === undefined) return
    const disk = await this.#options.disk()
    while (!this.#isListed) await this.#list()
    const cluster = this.#options.cluster()
    if (this.#isStopped || cluster === undefined) return
    const nowMs = clock.monotonicMs()
    const isPaused = (change: Change) => nowMs < (this.#failures.get(idOf(change))?.untilMs ?? 0)
    const isNew = (build: Build) => this.#arrivals.isNew(build, nowMs)
    const own = { entries: this.#entries, removing: this.#removing, roles: this.#roles, isPaused, isNew }
    this.#plan = reconcile({ ...this.#facts(cluster), ...own, disk, since: this.#plan.since, nowMs })
    // A slow peer must not delay the plan.
    this.#inspecting ??= this.#blobs.load(this.#plan.inspect).then((hasRead) => {
      this.#inspecting = undefined
      if (hasRead) void this.step()
    })
    announce(this.#plan.marks)
    for (const { build, pinned } of this.#roles.size === 0 ? [] : this.#plan.states) {
      const fulfilled = pinned.includes(cluster.self.name) ? 'hold' : 'release'
      if (this.#roles.get(keyOf(build)) === fulfilled) this.#roles.delete(keyOf(build))
    }
    for (const [id, { untilMs }] of this.#failures)
      if (nowMs > untilMs + backoff.maxMs) this.#failures.delete(id)
    const change = this.#plan.changes.find((one) => !isPaused(one))
    if (change === undefined || this.#running !== undefined) return
    const running: Running = { change, controller: new AbortController() }
    this.#running = running
    running.done = this.#apply(running)
  }

  #facts(cluster: ImportCluster) {
    const blobsOf = (build: Build) => this.#blobs.get(build)
    const { platform, clock } = this.#options
    return { cluster, blobsOf, local: this.#local, platform, wallMs: clock.wallMs() }
  }

  /** A pin without an entry was migrated, or has outlasted the data directory. */
  async #list(): Promise<void> {
    this.#isListed = true
    this.#local = await this.#options.list()
    const known = new Set(this.#entries.filter(isBuild).map(({ name, digest }) => `${name} ${digest}`))
    const unknown = this.#local.pins.filter(({ name, digest }) => !known.has(`${name} ${digest}`))
    if (unknown.length > 0 && this.#merge(unknown).length > 0) await this.#save()
  }

  async #apply(running: Running): Promise<void> {
    const { apply, clock, log } = this.#options
    const { change, controller } = running
    const id = idOf(change)
    const { name, digest } =
      change.type === 'remove' ? { name: change.name, digest: undefined } : change.build
    const fields = { change: change.type, image: name, digest }
    const removing = this.#removing.get(name)
    try {
      await apply(change, controller.signal, (progress) => {
        running.download = progress
      })
      this.#failures.delete(id)
      // The operator may have added digests in the meantime.
      if (change.type === 'remove' && this.#removing.get(name) === removing && this.#removing.delete(name))
        await this.#save()
      log.info(fields, 'applied an import to the store')
    } catch (error) {
      if (!controller.signal.aborted) {
        const message = describeError(error)
        const count = this.#failures.get(id)?.count ?? 0
        const untilMs = clock.monotonicMs() + backoffMs(count, backoff)
        this.#failures.set(id, { message, count: count + 1, untilMs })
        if (change.type === 'pin') this.#roles.delete(keyOf(change.build))
        log.warn({ ...fields, error: message }, 'cannot apply an import to the store')
      }
    }
    this.#running = undefined
    this.#isListed = false
    void this.step()
  }

  /** Describes entries that this node may not have, without acting on them. */
  async preview(entries: readonly Entry[], cluster: ImportCluster): Promise<BuildState[]> {
    const idle = { removing: new Map(), roles: new Map(), since: new Map(), disk: undefined, nowMs: 0 }
    const plan = () =>
      reconcile({ ...this.#facts(cluster), ...idle, entries, isPaused: () => true, isNew: () => false })
    await this.#blobs.load(plan().inspect)
    return plan().states
  }

  progress(): BuildProgress[] {
    const changing = new Set(this.#plan.changes.map((one) => (one.type === 'remove' ? one : one.build).name))
    const storing = this.storing()
    const self = this.#options.cluster()?.self.name
    return this.#plan.states.map((state) => {
      const { name } = state.build
      const key = keyOf(state.build)
      const [pin, tag] = ['pin', 'tag'].map((type) => this.#failures.get(`${type} ${key}`)?.message)
      const isOutdated = state.outdatedMs >= 0
      const pinFailure = state.pinned.includes(self ?? '') ? undefined : pin
      const failure = isOutdated ? tag : pinFailure
      return {
        ...state,
        isPending:
          changing.has(name) || storing?.name === name || isOutdated || this.#roles.get(key) === 'hold',
        failure,
        download: storing?.name === name ? this.#running?.download : undefined,
      }
    })
  }

  problems(): Problem[] {
    const overdue = this.#arrivals.overdue(this.#entries, this.#options.clock.monotonicMs())
    const cluster = this.#plan.since.size + overdue.length === 0 ? undefined : this.#options.cluster()
    if (cluster === undefined) return []
    const all = [
      ...this.progress().flatMap((state) => importProblem(state, { cluster, failure: state.failure }) ?? []),
      ...recordProblems(overdue, { cluster, entries: this.#entries }),
    ]
    return [...Map.groupBy(all, ({ code }) => code).values()].flatMap((group) => group.slice(0, maxProblems))
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    this.#running?.controller.abort()
    await Promise.all([this.#stepping, this.#running?.done])
  }
}
