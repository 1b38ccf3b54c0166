// Decides which builds a node announces to the others, and which of theirs it prefetches.

import { evictOldest } from '../../../base/core/bounded.ts'
import type { CatalogMark } from '../../../base/core/cluster.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import {
  announcementMarks,
  type HeardAnnouncement,
  readAnnouncements,
  shortId,
  type UpdateAnnouncement,
} from './announcements.ts'
import type { PrefetchCluster } from './cluster.ts'
import { turnDelayMs } from './turns.ts'

/** An update has stalled if none of its pods was created within this time. */
export const stalledMs = 3_600_000
/** A rollout's progress is announced at this interval, instead of once for each pod. */
const progressMs = 300_000
/** A pod's replacement pulls its images within this time, unless it went to another node. */
const replacementMs = 600_000
const maxGonePods = 1024

/** An image of a container on this node. */
export interface PodBuild extends BlobName {
  /** The pod's `image` names this build. Otherwise only the repository is known to match. */
  readonly isNamed: boolean
  /** The tag, unless the name has a digest. */
  readonly tag: string | undefined
  readonly isAlwaysPulled: boolean
}

/** A pod of a DaemonSet, StatefulSet or Deployment on this node. */
export interface WorkloadPod {
  readonly uid: string
  /** A hash in hexadecimal, which includes the namespace. */
  readonly workloadId: string
  readonly kind: string
  /** Such as `DaemonSet kube-system/cilium`. */
  readonly workload: string
  /** The hash of its template. */
  readonly revision: string
  readonly createdMs: number
  /** Its Deployment has no other replica, so no other node will need its images. */
  readonly isOnlyReplica?: boolean
  readonly snapshotter: string
  readonly builds: readonly PodBuild[]
}

export interface WantedBuild extends BlobName, Pick<WorkloadPod, 'workload' | 'snapshotter'> {
  /** When the update counts as stalled. */
  readonly untilMs: number
  /** False once the outdated pod is gone. A running prefetch then continues for its replacement. */
  readonly mayStart: boolean
}

export interface PrefetchPlan {
  readonly marks: readonly CatalogMark[]
  readonly wanted: readonly WantedBuild[]
  /** Time alone changes the plan, so it must be repeated within this time. */
  readonly validMs: number
}

const keyOf = (one: UpdateAnnouncement) =>
  `${one.registry} ${one.repositoryId} ${one.digest} ${one.revisionId}`

export class PrefetchPlanner {
  #pods: readonly WorkloadPod[] = []
  readonly #gone = new Map<string, { readonly pod: WorkloadPod; readonly sinceMs: number }>()
  /** For each own build that could be announced: from when it is, or infinity while other nodes cover it. */
  #announcedFromMs = new Map<string, number>()

  /** @param wallMs within minutes of the API server's clock */
  step(pods: readonly WorkloadPod[], cluster: PrefetchCluster, wallMs: number): PrefetchPlan {
    for (const pod of this.#pods) this.#gone.set(pod.uid, { pod, sinceMs: wallMs })
    for (const { uid } of pods) this.#gone.delete(uid)
    for (const [uid, { sinceMs }] of this.#gone) if (wallMs - sinceMs >= replacementMs) this.#gone.delete(uid)
    evictOldest(this.#gone, maxGonePods)
    this.#pods = pods

    const before = this.#announcedFromMs
    this.#announcedFromMs = new Map()
    const [marks, wanted]: [CatalogMark[], WantedBuild[]] = [[], []]
    const known = [...pods, ...this.#gone.values().map(({ pod }) => pod)]
    for (const [workloadId, all] of Map.groupBy(known, (pod) => pod.workloadId)) {
      const present = all.filter(({ uid }) => !this.#gone.has(uid))
      const own = ownAnnouncements(present, cluster)
      const heard = readAnnouncements(workloadId, cluster)
      const isRecent = ({ createdMs }: UpdateAnnouncement) => Math.abs(wallMs - createdMs) < stalledMs
      const [recent, announced] = [[...own, ...heard].filter(isRecent), [] as UpdateAnnouncement[]]
      for (const one of own.filter(isRecent)) {
        const key = `${workloadId} ${keyOf(one)}`
        const fromMs = announcedFromMs(one, recent, before.get(key), cluster, wallMs)
        this.#announcedFromMs.set(key, fromMs)
        if (fromMs <= wallMs) announced.push(one)
      }
      marks.push(...announcementMarks(workloadId, announced))
      for (const pod of all) wanted.push(...wantedFor(pod, recent, present.includes(pod), cluster))
    }
    const waitsMs = [...this.#announcedFromMs.values()].flatMap((atMs) =>
      atMs > wallMs ? atMs - wallMs : [],
    )
    const isSettled = this.#announcedFromMs.size + this.#gone.size + wanted.length === 0
    return { marks, wanted, validMs: Math.min(isSettled ? Infinity : 30_000, ...waitsMs) }
  }
}

/** Each build of a revision once, with its newest pod. */
function ownAnnouncements(pods: readonly WorkloadPod[], cluster: PrefetchCluster): HeardAnnouncement[] {
  const all = pods
    .filter(({ isOnlyReplica }) => !isOnlyReplica)
    .sort((a, b) => a.createdMs - b.createdMs)
    .flatMap(({ builds, createdMs, revision }) =>
      builds
        .filter(({ registry, digest, isNamed }) => isNamed && cluster.offers(registry, digest))
        .map(({ registry, repository, digest, tag, isAlwaysPulled }) => ({
          peerId: cluster.self,
          registry,
          digest,
          createdMs,
          revisionId: shortId(revision),
          repositoryId: shortId(repository),
          cachedTagId: shortId(isAlwaysPulled ? '' : (tag ?? '')),
        })),
    )
  return [...new Map(all.map((one) => [keyOf(one), one])).values()]
}

/**
 * Every node hears every announcement, so a node adds one only if it is news. It withdraws it once two newer ones exist. The newest
 * is never withdrawn, so the nodes settle.
 * @param beforeMs the previous result
 */
function announcedFromMs(
  own: HeardAnnouncement,
  recent: readonly HeardAnnouncement[],
  beforeMs: number | undefined,
  cluster: PrefetchCluster,
  wallMs: number,
): number {
  const same = recent.filter((one) => one !== own && keyOf(one) === keyOf(own))
  if (beforeMs !== undefined && beforeMs <= wallMs) {
    const newer = same.filter(
      ({ createdMs, peerId }) =>
        createdMs > own.createdMs || (createdMs === own.createdMs && peerId < own.peerId),
    )
    return newer.length < 2 ? beforeMs : Infinity
  }
  // After a rollback, only a pod that is newer than the other revision shows the direction.
  const others = recent.filter((one) => one.revisionId !== own.revisionId && one.createdMs < own.createdMs)
  const newsMs = Math.max(own.createdMs - progressMs, ...others.map(({ createdMs }) => createdMs))
  if (same.some(({ createdMs }) => createdMs > newsMs)) return Infinity
  if (beforeMs === undefined) return wallMs
  // An announcer has gone, and all other updated nodes notice that together.
  return beforeMs < Infinity ? beforeMs : wallMs + turnDelayMs(own.digest, own.peerId, cluster.size().all)
}

/** The builds that will replace those of a pod: the ones that the workload's newest revision has, if that is newer than the pod. */
function wantedFor(
  pod: WorkloadPod,
  recent: readonly HeardAnnouncement[],
  mayStart: boolean,
  cluster: PrefetchCluster,
): WantedBuild[] {
  const newer = recent.filter(({ createdMs }) => createdMs > pod.createdMs)
  const [newest] = newer.sort((a, b) => b.createdMs - a.createdMs || (a.revisionId < b.revisionId ? -1 : 1))
  if (newest === undefined || newest.revisionId === shortId(pod.revision)) return []
  const update = newer.filter(({ revisionId }) => revisionId === newest.revisionId)
  return [...Map.groupBy(update, keyOf).values()].flatMap(([one = newest]) => {
    const { registry, digest, repositoryId, cachedTagId } = one
    const running = pod.builds.filter(
      (build) => build.registry === registry && shortId(build.repository) === repositoryId,
    )
    if (running.some(({ tag, digest: own }) => own === digest || (tag && shortId(tag) === cachedTagId)))
      return []
    // A private build goes only to a node on which the workload already runs its repository.
    const repository =
      running[0]?.repository ??
      cluster
        .repositoriesOf(registry, digest)
        .find(
          (name) =>
            shortId(name) === repositoryId && cluster.isPublic({ registry, repository: name, digest }),
        )
    if (repository === undefined || cluster.isExcluded({ registry, repository })) return []
    const { workload, snapshotter } = pod
    return {
      registry,
      repository,
      digest,
      workload,
      snapshotter,
      untilMs: one.createdMs + stalledMs,
      mayStart,
    }
  })
}
