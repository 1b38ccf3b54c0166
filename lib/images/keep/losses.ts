import { isDeepStrictEqual } from 'node:util'
import { evictOldest } from '../../base/core/bounded.ts'
import { affects, type Changed, Changes } from '../../base/core/changes.ts'
import { type KeptCopy, type LossCause, manifestOf } from '../../base/core/kept-image.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import type { Clock, Logger } from '../../base/core/ports.ts'
import type { Reference } from '../../base/core/reference.ts'
import { visitInSlices } from '../../base/system/slices.ts'
import type { StateFile } from '../../base/system/state-file.ts'
import { type Loss, type LostBuild, maxLosses, namesLoss } from '../copies/lost-images.ts'
import {
  buildMark,
  copyMark,
  type KeepCluster,
  nodesRepository,
  reportersOf,
  unkeptMark,
} from './plan/cluster.ts'
import { restartMs } from './plan/memory.ts'
import { keeperOrder } from './plan/placement.ts'
import { type Watched, WatchedBuilds } from './watched-builds.ts'

const reportMs = 7 * 86_400_000
const routineCauses: readonly LossCause[] = ['displaced', 'copy-limit']

export interface LossesOptions {
  readonly cluster: () => KeepCluster | undefined
  readonly images: (isSelected: (build: Pick<LostBuild, 'repository'>) => boolean) => Iterable<LostBuild>
  readonly file: Pick<StateFile<readonly Loss[]>, 'load' | 'save'>
  readonly clock: Clock
  readonly log: Logger
}

const keyOf = ({ registry, repository, digest }: LostBuild) => `${registry}/${repository}@${digest}`

/** The images that have lost their last copy. A keeper records its own releases, and the oldest nodes notice keepers that vanish. */
export class Losses {
  readonly #options: LossesOptions
  readonly #losses = new Map<string, Loss>()
  readonly #watched = new WatchedBuilds()
  /** When the nodes of a watched build were first missed. */
  readonly #missedMs = new Map<Watched, number>()
  /** The registries for which this node is a watcher. */
  #registries: readonly string[] = []
  readonly #changes = new Changes()
  readonly #loading: Promise<void>

  constructor(options: LossesOptions) {
    this.#options = options
    this.#loading = options.file.load().then((saved = []) => {
      for (const loss of saved) if (!this.#losses.has(keyOf(loss))) this.#losses.set(keyOf(loss), loss)
    })
  }

  /** @param repositories see `CatalogService.onChanged`; `nodesRepository` also stands for the member list */
  clusterChanged(repositories?: Changed): void {
    this.#changes.add(repositories)
  }

  released(copy: KeptCopy, cause: LossCause): void {
    this.#add({ tag: copy.tags[0]?.tag ?? '', ...copy }, manifestOf(copy), cause)
  }

  #add(
    { registry, repository, tag, digest }: LostBuild,
    manifest: LostBuild['digest'],
    cause: LossCause,
    wasUnkept = false,
  ): void {
    const loss = {
      registry,
      repository,
      tag,
      digest,
      manifest,
      cause,
      ...(wasUnkept && { wasUnkept }),
      atMs: Math.floor(this.#options.clock.wallMs()),
    }
    if (!wasUnkept)
      this.#options.log.warn({ image: keyOf(loss), tag, cause }, 'an image has lost its last kept copy')
    this.#losses.delete(keyOf(loss))
    this.#losses.set(keyOf(loss), loss)
    // A full budget displaces old builds all the time, which must not hide rarer losses.
    const routine = this.#losses.values().find((one) => routineCauses.includes(one.cause) || one.wasUnkept)
    if (routine !== undefined && this.#losses.size > maxLosses) this.#losses.delete(keyOf(routine))
    evictOldest(this.#losses, maxLosses)
    void this.#save()
  }

  /** Ends the losses of an image that the operator has removed. Returns whether there was one. */
  async forget(reference: Reference): Promise<boolean> {
    await this.#loading
    for (const build of this.#watched.affectedBy(undefined))
      if (namesLoss(reference, build)) this.#drop(build)
    const named = [...this.#losses.values()].filter((loss) => namesLoss(reference, loss))
    for (const loss of named) this.#losses.delete(keyOf(loss))
    if (named.length > 0) await this.#save()
    return named.length > 0
  }

  #save(): Promise<void> {
    return this.#loading.then(() => this.#options.file.save(() => [...this.#losses.values()]))
  }

  /** The losses of the last week that no new copy has ended, the latest first. */
  list(): Loss[] {
    return this.#open().filter(({ wasUnkept }) => !wasUnkept)
  }

  /** The images in use that have left the cluster with their nodes, even if those may still return. */
  vanished(): LostBuild[] {
    return [...this.#missedMs.keys(), ...this.#open().filter(({ cause }) => cause === 'nodes-gone')]
  }

  #open(): Loss[] {
    const cluster = this.#losses.size > 0 ? this.#options.cluster() : undefined
    const isBack = (loss: Loss) =>
      cluster?.marked(copyMark({ path: [loss.manifest], ...loss })).length ||
      (loss.wasUnkept && cluster?.marked(unkeptMark(loss)).length)
    return [...this.#losses.values()]
      .filter((loss) => this.#ageMs(loss) < reportMs && !isBack(loss))
      .reverse()
  }

  #ageMs({ atMs }: Loss): number {
    return this.#options.clock.wallMs() - atMs
  }

  /**
   * Compares the cluster's copies with those of the last call.
   * @param copies with one more watcher than this, an image's keepers cannot take all of them along
   */
  async watch(copies: number): Promise<void> {
    const { images, clock } = this.#options
    const cluster = this.#options.cluster()
    if (cluster === undefined) return
    const open = new Set(this.#open())
    // The marks of a released copy remain for a moment.
    const ended = [...this.#losses.values()].filter(
      (loss) => !open.has(loss) && this.#ageMs(loss) > restartMs,
    )
    for (const loss of ended) this.#losses.delete(keyOf(loss))
    if (ended.length > 0) void this.#save()

    const changed = this.#takeChanged(cluster, copies)
    const due = [...this.#missedMs.keys(), ...this.#watched.affectedBy(changed)]
    const repositories = this.#watched.takeRepositories(changed)
    if (this.#registries.length > 0 && repositories?.size !== 0) {
      const names = images(({ repository }) => affects(repositories, [repository]))
      await visitInSlices(names, clock, (name) => {
        const build = this.#watched.add(name)
        if (build !== undefined) due.push(build)
      })
    }
    await visitInSlices(due, clock, (build) => this.#watched.has(build) && this.#check(build, cluster))
  }

  /** A change of the nodes concerns all builds only if it makes this node a watcher, or ends that role. */
  #takeChanged(cluster: KeepCluster, copies: number): Changed {
    const changed = this.#changes.take()
    if (!affects(changed, [nodesRepository])) return changed
    const [before, reporters] = [this.#registries, reportersOf(cluster)]
    this.#registries = cluster.registries().filter((registry) =>
      keeperOrder(cluster.nodes(registry).filter(({ peerId }) => reporters(registry).peers.has(peerId)))
        .slice(0, copies + 1)
        .some(({ peerId }) => peerId === cluster.self.peerId),
    )
    return isDeepStrictEqual(before, this.#registries) ? changed : undefined
  }

  #check(build: Watched, cluster: KeepCluster): void {
    const keepers = cluster.marked(buildMark(build))
    const isKept = keepers.length > 0
    const nodes = (isKept ? keepers : cluster.marked(unkeptMark(build))).map(({ node }) => node.peerId)
    const isLive = (peerId: PeerId) => cluster.nodes(build.registry).some((node) => node.peerId === peerId)
    // The keepers of a running image may vanish too.
    const hasLostKeepers = !isKept && !build.wasUnkept && !build.nodes.every(isLive)
    const isPresent = nodes.length > 0 && !hasLostKeepers
    if (isPresent && this.#registries.includes(build.registry)) {
      Object.assign(build, { nodes, wasUnkept: !isKept })
      this.#missedMs.delete(build)
    } else if (isPresent || build.nodes.every(isLive) || !cluster.registries().includes(build.registry)) {
      // A live keeper has released its copy on purpose, or has recorded the loss itself.
      this.#drop(build)
    } else this.#missed(build)
  }

  #missed(build: Watched): void {
    const nowMs = this.#options.clock.monotonicMs()
    const missedMs = this.#missedMs.getOrInsert(build, nowMs)
    if (nowMs - missedMs < restartMs) return
    this.#drop(build)
    this.#add(build, build.digest, 'nodes-gone', build.wasUnkept)
  }

  #drop(build: Watched): void {
    this.#watched.drop(build)
    this.#missedMs.delete(build)
  }
}
