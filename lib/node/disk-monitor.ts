// Reports a disk that is low or full, with the pods that it stops. Containerd's failure to write reaches no mirror, so only a pod's
// status shows it.

import { offerFilter } from '../base/config/tag-policy.ts'
import { advice } from '../base/core/advice.ts'
import type { NodeConfig } from '../base/core/config.ts'
import type { ListPods, PodFacts } from '../base/core/pods.ts'
import type { Clock } from '../base/core/ports.ts'
import { cannotPull, maxProblemPods, type Problem, problem } from '../base/core/problems.ts'
import { formatReference, type Reference, tryParseReference } from '../base/core/reference.ts'
import { retryTimings } from '../base/core/retry-timings.ts'
import { Poll } from '../base/system/poll.ts'
import { shareRunning } from '../base/system/shared-reads.ts'
import { upTo } from '../base/system/within.ts'
import {
  type DiskSpace,
  diskProblems,
  diskSpaceOf,
  imageDiskFix,
  type WatchedDisk,
} from '../images/copies/disk-watch.ts'
import { mentions } from '../mirror/access/rules/pulling-pods.ts'
import { isStored, type PullRecord } from '../mirror/activity/pull-record.ts'
import { ReportBudget } from '../mirror/activity/report-budget.ts'

const intervalMs = 15_000
const listingMs = 2_000

export interface DiskMonitorOptions {
  /** Called for each poll, because the store can change. */
  readonly disks: () => readonly WatchedDisk[]
  /** Measures the disk of containerd's snapshots, if they have their own. */
  readonly snapshotSpace: () => Promise<DiskSpace | undefined>
  /** Whether the node deletes kept copies for lack of space. */
  readonly deletesCopies: () => boolean
  readonly pulls: () => readonly PullRecord[]
  /** Undefined unless Starling may list pods. */
  readonly listPods: ListPods | undefined
  readonly config: () => NodeConfig
  readonly clock: Clock
}

/** A pod's last pull of an image has run out of disk space. */
export interface SpaceFailure {
  readonly pod: Pick<PodFacts, 'namespace' | 'name' | 'uid'>
  readonly image: Reference
}

export type DiskMonitor = ReturnType<typeof createDiskMonitor>

export function createDiskMonitor(options: DiskMonitorOptions) {
  const { disks, snapshotSpace, deletesCopies, pulls, listPods, config, clock } = options
  const budget = new ReportBudget(clock)
  let spaces: readonly DiskSpace[] = []
  let pods: readonly PodFacts[] = []
  let failures: readonly SpaceFailure[] = []

  const imageDisk = () => spaces.find(({ disk }) => disk === 'content')
  const imageDiskProblem = () =>
    diskProblems(
      spaces.filter(({ disk }) => disk !== 'data'),
      deletesCopies(),
    )[0]

  async function measure(snapshots?: DiskSpace): Promise<void> {
    spaces = [...(await Promise.all(disks().map(diskSpaceOf))), snapshots].flatMap((space) => space ?? [])
  }

  const poll = new Poll(intervalMs, async () => {
    await measure(await upTo(listingMs, snapshotSpace()))
    // A large image can fail on a disk that looks healthy before and after.
    const isSuspect = imageDiskProblem() !== undefined || failures.length > 0 || pulls().some(isAbandoned)
    if (isSuspect && budget.pauseMs(failures.length) > 0) return
    pods = (isSuspect && listPods && (await upTo(listingMs, listPods(undefined, budget.begin())))) || []
    failures = spaceFailures(pods, failures)
  })

  function isAbandoned(pull: PullRecord): boolean {
    const isRecent = clock.monotonicMs() - pull.lastMs < retryTimings.forgetMs
    return isRecent && !isStored(pull) && pull.parts.values().some(({ kind }) => kind === 'blobs')
  }

  function pullProblem(): Problem {
    const filter = offerFilter(config())
    // Peers receive this node's problems.
    const shown = ({ image }: SpaceFailure) =>
      filter.excludes(image.registry, image.repository, image.tag)
        ? 'an excluded image'
        : formatReference(image)
    const images = [...new Set(failures.map(shown))].sort()
    const finding = { summary: cannotPull(images), cause: failureCause() }
    const retry = '; then delete the pod to retry at once'
    const found = problem(
      'PULL_FAILING',
      finding,
      advice.either({ pod: imageDiskFix + retry, host: imageDiskFix }),
    )
    return { ...found, images, pods: namesOf(failures.map(({ pod }) => pod)) }
  }

  function failureCause(): string {
    const { path } = imageDisk() ?? {}
    if (path === undefined) return 'containerd has run out of disk space'
    const isCertain = imageDiskProblem() && !spaces.some(({ disk }) => disk === 'snapshots')
    const disk = isCertain ? `the disk of ${path}` : `the disk of ${path}, or that of its snapshots`
    return `containerd has run out of space on ${disk}`
  }

  return {
    diskSpaces: () => spaces,
    imageDiskProblem,
    failures: () => failures,
    failureCause,
    problems(): Problem[] {
      const ofImages = imageDiskProblem()
      // A full disk also stops the creation of sandboxes and containers, which no pull error shows.
      const waiting = pods.filter(
        ({ isFinished, images }) => !isFinished && images.some(({ isAwaited }) => isAwaited),
      )
      const measured = diskProblems(spaces, deletesCopies()).map((found) =>
        found.code === 'DISK_FULL' && found.message === ofImages?.message && waiting.length > 0
          ? { ...found, pods: namesOf(waiting) }
          : found,
      )
      return failures.length === 0 ? measured : [...measured, pullProblem()]
    },
    /** Polls now, or waits for the poll that another caller has requested. */
    refresh: shareRunning(() => poll.now()),
    async start() {
      await measure()
      poll.start()
    },
    stop: () => poll.stop(),
  }
}

function namesOf(pods: readonly SpaceFailure['pod'][]) {
  const byUid = new Map(pods.map(({ uid, namespace, name }) => [uid, { namespace, name }]))
  return [...byUid.values()].slice(0, maxProblemPods)
}

/**
 * A pod's author controls parts of its error, so the error marks only that pod, and no report quotes it. Before Kubernetes 1.32, the
 * message of a back-off omits the error, so an `earlier` failure lasts through it.
 */
function spaceFailures(pods: readonly PodFacts[], earlier: readonly SpaceFailure[]): SpaceFailure[] {
  return pods.flatMap(({ namespace, name, uid, images, pullErrors }) =>
    images.flatMap(({ name: written, hasFailed }) => {
      const image = hasFailed ? tryParseReference(written) : undefined
      if (image === undefined) return []
      const errors = pullErrors.filter((text) => mentions(text, image))
      const isKnown =
        errors.every((text) => /^Back-off pulling image "[^"]*"$/.test(text)) &&
        earlier.some((one) => one.pod.uid === uid && formatReference(one.image) === formatReference(image))
      const lacksSpace = errors.some((text) => /no space left on device|disk quota exceeded/.test(text))
      return lacksSpace || isKnown ? { pod: { namespace, name, uid }, image } : []
    }),
  )
}
