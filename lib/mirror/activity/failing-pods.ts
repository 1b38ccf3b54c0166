import type { ManifestName } from '../../adapters/upstream/registry-client.ts'
import type { ListPods, PodFacts } from '../../base/core/pods.ts'
import type { Clock } from '../../base/core/ports.ts'
import { upTo } from '../../base/system/within.ts'
import { isSameName, pullingPods } from '../access/rules/pulling-pods.ts'
import { ReportBudget } from './report-budget.ts'

const intervalMs = 10_000
const listingMs = 10_000
const maxSingleReads = 4
/**
 * A failure normally ends when no pod waits for its image. However, a cached list of pods may lack a new pod, and a manual pull has no
 * pod at all. So a failure for which no pod was ever found is reported for this long.
 */
const withoutPodMs = 30_000

export interface PodFailure {
  readonly name: ManifestName
  /** The last failed attempt, by the wall clock. */
  readonly atMs: number
  /** The pods that waited for the image at the last listing. */
  pods: readonly PodFacts[]
}

export interface FailingPodsOptions<Failure> {
  readonly listPods: ListPods
  /** The repositories that a rewritten name can stand for. Pods have those names. */
  readonly originalsOf: (registry: string, asked: string) => readonly string[]
  readonly failures: () => readonly Failure[]
  /** Called for a failure for which no pod waits any more. */
  readonly end: (failure: Failure) => void
  readonly clock: Clock
}

/** Keeps the pods of each failed pull current. It queries the API server only while a pull is failing. */
export class FailingPods<Failure extends PodFailure> {
  readonly #options: FailingPodsOptions<Failure>
  readonly #budget: ReportBudget
  #isFollowing = false

  constructor(options: FailingPodsOptions<Failure>) {
    this.#options = options
    this.#budget = new ReportBudget(options.clock)
  }

  /** Call after each failure. */
  follow(): void {
    if (!this.#isFollowing) void this.#look()
  }

  async #look(): Promise<void> {
    const { failures, end, clock } = this.#options
    const before = new Set(failures().map(({ atMs }) => atMs))
    this.#isFollowing = before.size > 0
    if (!this.#isFollowing) return
    // Without a response, the pods are unknown, so each failure lasts until it expires.
    const all = await upTo(listingMs, this.#list())
    for (const failure of all === undefined ? [] : failures()) {
      const pods = this.#podsOf(failure, all ?? [])
      const isOver = failure.pods.length > 0 || clock.wallMs() - failure.atMs >= withoutPodMs
      if (pods.length > 0) failure.pods = pods
      // If a pull has failed while the pods were being listed, the list may lack its pod. So only an earlier failure can end here.
      else if (isOver && before.has(failure.atMs)) end(failure)
    }
    const pauseMs = this.#budget.pauseMs(failures().flatMap(({ pods }) => pods).length)
    setTimeout(() => this.#look(), Math.max(intervalMs, pauseMs)).unref()
  }

  /**
   * A failing pod is usually pending, and few others are. A running pod can fail too, when a container restarts. So all pods are
   * listed if a failure has none otherwise, and the running pods that this finds are then read by name.
   */
  async #list(): Promise<PodFacts[]> {
    const { listPods, failures } = this.#options
    const options = this.#budget.begin()
    const found = await listPods(undefined, { ...options, phase: 'pending' })
    const isFound = (pod: PodFacts) => found.some(({ uid }) => uid === pod.uid)
    const others = failures().flatMap(({ pods }) => pods.filter((pod) => !isFound(pod)))
    if (others.length > maxSingleReads) return listPods(undefined, options)
    for (const pod of others) found.push(...(await listPods(pod, options)).filter((one) => !isFound(one)))
    const isExplained = failures().every((failure) => this.#podsOf(failure, found).length > 0)
    return isExplained ? found : listPods(undefined, options)
  }

  #podsOf({ name }: Failure, all: readonly PodFacts[]): PodFacts[] {
    const repositories = new Set([
      name.repository,
      ...this.#options.originalsOf(name.registry, name.repository),
    ])
    return [...repositories].flatMap((repository) => podsOf(all, { ...name, repository }))
  }
}

/** A pod's status shows a failure some seconds late. Until one does, any pod that waits for the image may be the failing one. */
function podsOf(all: readonly PodFacts[], name: ManifestName): PodFacts[] {
  const { waiting } = pullingPods(all, name)
  const failed = waiting.filter(({ images }) =>
    images.some((image) => image.hasFailed && isSameName(image.name, name)),
  )
  return failed.length > 0 ? failed : waiting
}
