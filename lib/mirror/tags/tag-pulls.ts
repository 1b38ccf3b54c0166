import type { TagName } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { Clock } from '../../base/core/ports.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { RepositoryName } from '../access/rules/image-access.ts'
import { type PullRecords, pulledNameOf, type RequestedPart, type TagPull } from './pull-records.ts'

const maxPulls = 1_024
/** A pull that downloads nothing ends within this time of its last request to the mirror, even at a slow registry. */
const unchangedPullMs = 2 * retryTimings.responseMs

export const nameOf = ({ registry, repository, tag }: TagName): string => `${registry}/${repository}:${tag}`

export const buildKey = (name: TagName, digest: Digest): string => `${nameOf(name)}@${digest}`

/** Connects the requests of a pull by tag with each other, with its image and with its retry. */
export class TagPulls {
  readonly #records: PullRecords
  /** The pulls whose build is known, by `buildKey`. The next pull of a tag can begin before the store reports that build. */
  readonly #byBuild = createLru<string, TagPull>(maxPulls)
  readonly #clock: Clock

  constructor(records: PullRecords, clock: Clock) {
    this.#records = records
    this.#clock = clock
  }

  /** @param build the cluster's build, if that is the source */
  begin(facts: Omit<TagPull, 'startedMs'>, build?: Digest): void {
    const pull = { startedMs: this.#clock.monotonicMs(), ...facts }
    this.#records.touch(pulledNameOf(pull.name)).tagPull = pull
    if (build !== undefined) this.#byBuild.set(buildKey(pull.name, build), pull)
  }

  /** Containerd's request for a manifest reveals the build that the registry has named, even for a private image. */
  manifestRequested(manifest: BlobName): void {
    const pull = this.#pullOf(manifest)
    if (pull === undefined || pull.source === 'cluster') return
    const key = buildKey(pull.name, manifest.digest)
    const isResolving = this.#clock.monotonicMs() - pull.startedMs < retryTimings.responseMs
    if (isResolving && this.#ifRecent(this.#byBuild.peek(key))?.source !== 'cluster')
      this.#byBuild.set(key, pull)
  }

  last(name: TagName): TagPull | undefined {
    return this.#ifRecent(this.#records.peek(pulledNameOf(name))?.tagPull)
  }

  #ifRecent(pull: TagPull | undefined): TagPull | undefined {
    return pull !== undefined && this.#clock.monotonicMs() - pull.startedMs < retryTimings.pullMs
      ? pull
      : undefined
  }

  /** Returns the pull that has brought a build under the tag. With a later pull's time, an old build would become the newest. */
  finish(name: TagName, digest: Digest, replaced: Digest | undefined): TagPull | undefined {
    const [last, key] = [this.last(name), buildKey(name, digest)]
    const known = last?.digest === digest ? last : this.#ifRecent(this.#byBuild.peek(key))
    const pull = known ?? (last?.source === 'cluster' ? undefined : last)
    this.#byBuild.delete(key)
    const record = this.#records.peek(pulledNameOf(name))
    if (record && (known === undefined || known === last)) record.tagPull = undefined
    if (replaced !== undefined) this.removed(name, replaced, pull?.startedMs)
    return pull
  }

  /**
   * Returns the pull in which the registry has named a build that the node already had under the tag. Such a pull downloads nothing, and
   * only writes the tag again. So do a pull that the cluster has served and a change of labels, which must not make an old build new.
   * @param writtenMs containerd's time of the write, by the wall clock
   */
  confirmation(name: TagName, digest: Digest, writtenMs: number): TagPull | undefined {
    const [pull, earlier] = [this.last(name), this.#byBuild.peek(buildKey(name, digest))]
    if (pull?.source !== 'registry' || (pull.digest ?? digest) !== digest) return undefined
    const atMs = this.#clock.monotonicMs() - (this.#clock.wallMs() - writtenMs)
    const mayHaveWritten = ({ startedMs }: TagPull) => atMs - startedMs < unchangedPullMs
    if (earlier?.source === 'cluster' && mayHaveWritten(earlier)) return undefined
    // Containerd's time is rounded down.
    return atMs > pull.startedMs - 1 && mayHaveWritten(pull) ? pull : undefined
  }

  /** A build has lost the tag. Its pulls up to `untilMs` have ended without an arrival, because the node already had it. */
  removed(name: TagName, digest: Digest, untilMs = Infinity): void {
    const key = buildKey(name, digest)
    if ((this.#byBuild.peek(key)?.startedMs ?? 0) <= untilMs) this.#byBuild.delete(key)
  }

  /** A request by digest names no tag, so it is attributed to the pull of that digest, or else to the repository's latest. */
  #pullOf(part: BlobName): TagPull | undefined {
    const pulls = this.#latest(part)
    return pulls.find(({ digest }) => digest === part.digest) ?? pulls[0]
  }

  unserved(part: RequestedPart): TagPull | undefined {
    const pull = this.#pullOf(part)
    if (pull !== undefined && pull.source !== 'cluster')
      pull.unserved = { atMs: this.#clock.monotonicMs(), ...part }
    return pull
  }

  /** The registries of recent pulls, the latest first. */
  registries(): string[] {
    return [...new Set(this.#latest().map(({ name }) => name.registry))]
  }

  #latest(only?: RepositoryName): TagPull[] {
    const pulls = this.#records.list(only).flatMap(({ tagPull }) => tagPull ?? [])
    return pulls.sort((a, b) => b.startedMs - a.startedMs)
  }
}
