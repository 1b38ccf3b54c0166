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
  marksRepository,
  reportersOf,
  unkeptMark,
} from './plan/cluster.ts'
import { changedInputs } from './plan/inputs.ts'
import { restartMs } from './plan/memory.ts'
import { keeperOrder } from './plan/placement.ts'

const reportMs = 7 * 86_400_000

interface Watched {
  readonly build: LostBuild
  /** Its keepers, or else the nodes that use it. */
  readonly nodes: readonly PeerId[]
  readonly wasUnkept?: true
  missedMs?: number
}

export interface LossesOptions {
  readonly cluster: () => KeepCluster | undefined
  readonly images: (
    isSelected: (build: Pick<LostBuild, 'repository' | 'digest'>) => boolean,
  ) => Iterable<LostBuild>
  readonly file: Pick<StateFile<readonly Loss[]>, 'load' | 'save'>
  readonly clock: Clock
  readonly log: Logger
}

const keyOf = ({ registry, repository, digest }: LostBuild) => `${registry}/${repository}@${digest}`

/** The images that have lost their last copy. A keeper records its own releases, and the oldest nodes notice keepers that vanish. */
export class Losses {
  readonly #options: LossesOptions
  readonly #losses = new Map<string, Loss>()
  readonly #watched = new Map<string, Watched>()
  readonly #changes = new Changes()
  readonly #loading: Promise<void>

  constructor(options: LossesOptions) {
    this.#options = options
    this.#loading = options.file.load().then((saved = []) => {
      for (const loss of saved) if (!this.#losses.has(keyOf(loss))) this.#losses.set(keyOf(loss), loss)
    })
  }

  /** @param repositories see `CatalogService.onChanged` */
  clusterChanged(repositories?: Changed): void {
    this.#changes.add(changedInputs(repositories))
  }

  released(copy: KeptCopy, cause: LossCause): void {
    this.#add({ tag: copy.tags[0]?.tag ?? '', ...copy }, manifestOf(copy), cause)
  }

  #add(
    { registry, repository, tag, digest }: LostBuild,
    manifest: LostBuild['digest'],
    cause: LossCause,
    wasUnkept?: true,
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
    const routine = this.#losses.values().find((one) => one.cause === 'displaced' || one.wasUnkept)
    if (routine !== undefined && this.#losses.size > maxLosses) this.#losses.delete(keyOf(routine))
    evictOldest(this.#losses, maxLosses)
    void this.#save()
  }

  /** Ends the losses of an image that the operator has removed. Returns whether there was one. */
  async forget(reference: Reference): Promise<boolean> {
    await this.#loading
    for (const [key, { build }] of this.#watched) if (namesLoss(reference, build)) this.#watched.delete(key)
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
    const missed = this.#watched
      .values()
      .flatMap(({ build, missedMs }) => (missedMs === undefined ? [] : [build]))
    return [...missed, ...this.#open().filter(({ cause }) => cause === 'nodes-gone')]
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

    const inputs = this.#changes.take()
    if (inputs?.size === 0 && this.#watched.values().every(({ missedMs }) => missedMs === undefined)) return
    const isAffected = ({ repository, digest }: Pick<LostBuild, 'repository' | 'digest'>) =>
      affects(inputs, [repository, marksRepository(digest)])
    const reporters = reportersOf(cluster)
    const registries = cluster.registries().filter((registry) =>
      keeperOrder(cluster.nodes(registry).filter(({ peerId }) => reporters(registry).peers.has(peerId)))
        .slice(0, copies + 1)
        .some(({ peerId }) => peerId === cluster.self.peerId),
    )
    await visitInSlices(
      registries.length > 0 ? images(isAffected) : [],
      clock,
      ({ registry, repository, tag, digest }) => {
        const build = { registry, repository, tag, digest }
        if (!this.#watched.has(keyOf(build))) this.#watched.set(keyOf(build), { build, nodes: [] })
      },
    )
    const due = [...this.#watched].filter(
      ([, { build, missedMs }]) => missedMs !== undefined || isAffected(build),
    )
    await visitInSlices(due, clock, ([key, entry]) => {
      if (!this.#watched.has(key)) return
      const { build } = entry
      const keepers = cluster.marked(buildMark(build))
      const isKept = keepers.length > 0
      const nodes = (isKept ? keepers : cluster.marked(unkeptMark(build))).map(({ node }) => node.peerId)
      const isLive = (peerId: PeerId) => cluster.nodes(build.registry).some((node) => node.peerId === peerId)
      // The keepers of a running image may vanish too.
      const hasLostKeepers = !isKept && !entry.wasUnkept && !entry.nodes.every(isLive)
      if (nodes.length > 0 && !hasLostKeepers && registries.includes(build.registry))
        this.#watched.set(key, { build, nodes, ...(!isKept && { wasUnkept: true }) })
      // A live keeper has released its copy on purpose, or has recorded the loss itself.
      else if (
        (nodes.length > 0 && !hasLostKeepers) ||
        entry.nodes.every(isLive) ||
        !cluster.registries().includes(build.registry)
      )
        this.#watched.delete(key)
      else {
        entry.missedMs ??= clock.monotonicMs()
        if (clock.monotonicMs() - entry.missedMs < restartMs) return
        this.#watched.delete(key)
        this.#add(build, build.digest, 'nodes-gone', entry.wasUnkept)
      }
    })
  }
}
