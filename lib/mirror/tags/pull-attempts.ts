import { silenceTiming } from '../../adapters/upstream/endpoint-state.ts'
import type { BlobName, MirrorEntry } from '../../base/core/lookup.ts'
import { type ListPods, type PodFacts, type RunningContainer, userIdOf } from '../../base/core/pods.ts'
import type { Clock } from '../../base/core/ports.ts'
import { limitDoubtMs } from '../../base/core/rate-limit.ts'
import { retryTimings } from '../../base/core/retry-timings.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import { TimeoutError, within } from '../../base/system/within.ts'
import { LimitedUsers } from '../access/limited-users.ts'
import {
  containerListingMs,
  hasFailedPull,
  isSameName,
  listingMs,
  mayRestart,
  type PulledName,
  pullingPods,
  refreshingPods,
} from '../access/rules/pulling-pods.ts'
import type { PullRecords } from './pull-records.ts'
import {
  type AttemptEvent,
  type AttemptRecord,
  currentRefusal,
  isLatestOpen,
  noAttempts,
  retryingUsers,
  step,
} from './rules/retries.ts'

export interface PullAttemptsOptions {
  readonly records: PullRecords
  /** The repository that a rewritten name stands for. */
  readonly originalOf: (registry: string, asked: string) => string
  /** Undefined if Starling may not list this node's pods. */
  readonly listPods: ListPods | undefined
  readonly listRunning: () => Promise<readonly RunningContainer[]>
  /** Whether the registry limits the rate of Starling's own requests for names. */
  readonly isLimited: (registry: string) => boolean
  /** Like `isLimited`, but from a new request. Never rejects. */
  readonly isStillLimited: (name: PulledName) => Promise<boolean>
  /** Whether the node is known to have no kubelet now. Never rejects. */
  readonly isStandalone: () => Promise<boolean>
  readonly clock: Clock
}

interface PullingPods {
  readonly waiting: readonly PodFacts[]
  /** These may be pulling too, although their status does not show it. */
  readonly unreported: readonly PodFacts[]
}

/** Under a rate limit, only a pod without secrets that accepts any build skips the first back-off. */
const awaitsRetry = ({ pullSecrets, images }: PodFacts, name: PulledName) =>
  pullSecrets.length > 0 ||
  images.some(
    (image) =>
      isSameName(image.name, name) !== false && !['IfNotPresent', 'Never'].includes(image.pullPolicy ?? ''),
  )

/** All pods without secrets pull with their node's credentials, so they count as one set of secrets. */
const secretsOf = (pod: PodFacts) => (pod.pullSecrets.length > 0 ? userIdOf(pod) : 'none')

/** Feeds containerd's requests and the node's pods to the model in `rules/retries.ts`, which has one record for each image name. */
export class PullAttempts {
  readonly #options: PullAttemptsOptions
  /** The number of secrets that have been tried before a retry, by `secretsOf`. Each limited pull renews its entry. */
  readonly #limited: LimitedUsers<number>
  /** After a list of the pods has timed out, another request would delay each further secret by the same time. */
  #nextListingMs = Number.NEGATIVE_INFINITY

  constructor(options: PullAttemptsOptions) {
    this.#options = options
    this.#limited = new LimitedUsers(options.clock, limitDoubtMs)
  }

  /** Records a request that resolves a name, around the lookup that responds to it. */
  async observe<Answer extends { readonly found: boolean; readonly unchecked?: string }>(
    asked: PulledName,
    entry: MirrorEntry,
    lookUp: () => Promise<Answer>,
  ): Promise<Answer> {
    const name = { ...asked, repository: this.#options.originalOf(asked.registry, asked.repository) }
    this.#step(name, { type: entry === 'first' ? 'began' : 'returned' })
    const answer = await lookUp()
    // If the cluster has replaced the registry, the attempt is no success there, and other pods' retries must remain possible.
    if (entry === 'first' && answer.unchecked === undefined) this.#step(name, { type: 'left' })
    else this.#step(name, { type: answer.found ? 'served' : 'failed' })
    return answer
  }

  /** Call when containerd requests a part. A request for a web page, or at the second entry, means that its attempt has failed. */
  downloads({ registry, repository }: BlobName, hasFailed: boolean): void {
    const original = this.#options.originalOf(registry, repository)
    for (const { name, attempts } of this.#options.records.list({ registry, repository: original }))
      if (attempts && isLatestOpen(attempts))
        this.#step(name, { type: hasFailed ? 'download-failed' : 'accepted' })
  }

  /** Whether containerd's last failure took as long as a timeout, which no refusal does. */
  hasTimedOut(name: PulledName): boolean {
    return this.#attemptsOf(name).registryMs >= silenceTiming.silentAfterMs
  }

  /**
   * Whether the registry has refused all credentials of the pod that is pulling. If not, the caller must withhold the cluster's build.
   * Never rejects.
   * @param endsAtPage a refused attempt ends at a web page, so only the pod's status may show its failure
   */
  async hasTriedAll(name: PulledName, endsAtPage = false): Promise<boolean> {
    const { registry } = name
    const pods = await this.#pods(name)
    if (pods === undefined && (await this.#options.isStandalone())) return true
    const pulling = pods && [...pods.waiting, ...pods.unreported]
    // A known limit does not explain the failure if the registry has just refused Starling instead.
    const isLimited = this.#options.isLimited(registry) && this.refusalOf(name) === undefined
    if (isLimited && pulling && (await this.#endsWithoutBackOff(name, pulling))) return true
    // Under a limit, a pod without secrets gives up any second credential of its node.
    const mayHaveMore = (pod: PodFacts) => !isLimited || awaitsRetry(pod, name)
    // If a pod's status does not show its wait yet, only the timing of the attempts can identify a retry.
    const isStatusLate = pods?.waiting.length === 0 && pods.unreported.some(mayHaveMore)
    const known = isStatusLate ? undefined : pulling
    const waiting = known?.map((pod) => ({ userId: userIdOf(pod), hasFailed: hasFailedPull(pod, name) }))
    const isNewlyLimited = isLimited && !known?.some((pod) => this.#limited.get(registry, secretsOf(pod)))
    const attempts = this.#attemptsOf(name)
    const nowMs = this.#options.clock.monotonicMs()
    const retried = retryingUsers(attempts, { waiting, isNewlyLimited, nowMs })
    // If the limit has ended during the back-off, this attempt's secret was refused, and the pod's next one may work.
    const mayHaveNext = retried && isLimited && known?.some(({ pullSecrets }) => pullSecrets.length > 1)
    const users = mayHaveNext && !(await this.#options.isStillLimited(name)) ? undefined : retried
    if (users === undefined) this.#step(name, { type: 'withheld', waiting: waiting ?? [], endsAtPage })
    const retrying = isLimited ? known?.filter((pod) => users?.includes(userIdOf(pod))) : undefined
    for (const pod of retrying ?? []) this.#countSecrets(registry, pod, attempts)
    return users !== undefined
  }

  /**
   * The kubelet skips the secrets of other registries, and the withheld attempts may be those of several pods. Each retry uses up one of
   * those attempts, so a second replica's retry must not lower the number.
   */
  #countSecrets(registry: string, pod: PodFacts, { withheld }: AttemptRecord): void {
    const tried = Math.min(pod.pullSecrets.length || 1, withheld.length || Infinity)
    const known = this.#limited.get(registry, secretsOf(pod)) ?? 0
    this.#limited.add(registry, secretsOf(pod), Math.max(known, tried))
  }

  /** Under a limit, a pull needs no back-off if it is known how many secrets it tries, and the last of them has just failed. */
  async #endsWithoutBackOff(name: PulledName, pulling: readonly PodFacts[]): Promise<boolean> {
    const userIds = pulling.filter((pod) => awaitsRetry(pod, name)).map(secretsOf)
    const counts = new Map(userIds.map((id) => [id, this.#limited.get(name.registry, id) ?? Infinity]))
    if (counts.size === 0) return true
    if (this.#attemptsOf(name).streak + 1 < Math.max(...counts.values())) return false
    // Without the limit, the secret was refused, and the node's credentials may still work.
    if (!(await this.#options.isStillLimited(name))) return false
    for (const [userId, count] of counts) this.#limited.add(name.registry, userId, count)
    return true
  }

  /** The registry's demand for credentials, if Starling has seen it during the current attempt or those just before it. */
  refusalOf(name: PulledName): TagCheck | undefined {
    return currentRefusal(this.#attemptsOf(name), this.#options.clock.monotonicMs())
  }

  /** Whether `refusalOf` has a refusal, and a waiting pod has a further secret after that of the current attempt. Never rejects. */
  async hasLaterSecret(name: PulledName): Promise<boolean> {
    const waiting = this.refusalOf(name) && (await this.#pods(name))?.waiting
    return waiting?.some(({ pullSecrets }) => pullSecrets.length > this.#attemptsOf(name).streak + 1) === true
  }

  /**
   * Checks a name at the registry for a pull, or returns the refusal that `refusalOf` has cached. After a refusal, Starling only sends
   * containerd on to the registry, so an outdated one cannot make a pod get the wrong build.
   */
  async check(name: PulledName, request: () => Promise<TagCheck>): Promise<TagCheck> {
    const known = this.refusalOf(name)
    if (known !== undefined) return known
    const check = await request()
    const isRefusal = (check.state === 'refused' || check.state === 'missing') && check.page === undefined
    if (isRefusal && check.hasLogin && this.#options.records.peek(name)?.attempts)
      this.#step(name, { type: 'refused', check })
    return check
  }

  #attemptsOf(name: PulledName): AttemptRecord {
    return this.#options.records.peek(name)?.attempts ?? noAttempts(this.#options.clock.monotonicMs())
  }

  #step(name: PulledName, event: AttemptEvent): void {
    const attempts = step(this.#attemptsOf(name), event, this.#options.clock.monotonicMs())
    this.#options.records.touch(name).attempts = attempts
  }

  /** Undefined if the pods cannot be listed. */
  async #pods(name: PulledName): Promise<PullingPods | undefined> {
    const { listPods, clock } = this.#options
    if (listPods === undefined || clock.monotonicMs() < this.#nextListingMs) return undefined
    try {
      return await this.#pullingAmong(await within(listingMs, listPods()), name)
    } catch (error) {
      if (error instanceof TimeoutError) this.#nextListingMs = clock.monotonicMs() + retryTimings.backOffMs
      return undefined
    }
  }

  async #pullingAmong(pods: readonly PodFacts[], name: PulledName): Promise<PullingPods> {
    const { naming, waiting } = pullingPods(pods, name)
    const others = naming.filter((pod) => !waiting.includes(pod))
    // If containerd does not list its containers, any of them may have stopped.
    const running =
      others.length > 0 ? await within(containerListingMs, this.#options.listRunning()).catch(() => []) : []
    // A refresh changes no mounted volume, so it is no reason to delay a waiting pod.
    const refreshing = waiting.length === 0 ? refreshingPods(others, name) : []
    return {
      waiting,
      unreported: others.filter((pod) => refreshing.includes(pod) || mayRestart(pod, name, running)),
    }
  }
}
