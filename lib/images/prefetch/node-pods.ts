import type { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { ImageUse } from '../../base/core/kept-image.ts'
import type { Clock } from '../../base/core/ports.ts'
import { formatReference, tryParseReference } from '../../base/core/reference.ts'
import { type PodBuild, stalledMs, type WorkloadPod } from './plan/planner.ts'
import type { HasOneReplica, PodSpecFacts, ReadPods } from './pod-reader.ts'

/** A controller creates and schedules a pod's replacement within this time. */
const schedulingMs = 20_000

export interface NodePodsOptions {
  readonly readPods: ReadPods
  readonly hasOneReplica: HasOneReplica
  /** Whether `prefetch.kinds` includes a kind of workload. */
  readonly isSelected: (kind: string) => boolean
  readonly clock: Clock
}

type Containerd = Pick<ContainerdClient, 'criImage' | 'image' | 'containers'>

interface KnownPod {
  /** Undefined for a pod that is gone, or belongs to no covered workload. */
  readonly spec: PodSpecFacts | undefined
  /** By the image of each container. A tag can move, so the first sighting counts. */
  readonly builds: Map<string, readonly PodBuild[]>
  snapshotter?: string | undefined
  isRunning?: boolean
}

/**
 * The workloads on this node. The API server is asked once for each pod, and only for its owner and image names. The builds come from
 * containerd, because a pod's `image` can be patched while the old container runs.
 */
export class NodePods {
  readonly #options: NodePodsOptions
  readonly #known = new Map<string, KnownPod>()
  /** For each followed workload without a running container: when to query whether it still has a pod here. */
  #idle = new Map<string, number | 'left'>()

  constructor(options: NodePodsOptions) {
    this.#options = options
  }

  current(): WorkloadPod[] {
    return [...this.#known.values()].flatMap(({ spec, builds, snapshotter }) =>
      spec && snapshotter && this.#options.isSelected(spec.kind)
        ? { ...spec, snapshotter, builds: [...builds.values()].flat() }
        : [],
    )
  }

  /** If the API server or containerd fails, this throws and keeps what it has read. */
  async update(uses: readonly ImageUse[], containerd: Containerd): Promise<void> {
    const byPod = Map.groupBy(uses, ({ pod }) => pod?.uid)
    for (const uid of this.#known.keys()) if (!byPod.has(uid)) this.#known.delete(uid)
    const pods = [...byPod.values()].flatMap(([first]) => first?.pod ?? [])
    const unknown = pods.filter(({ uid }) => !this.#known.has(uid))
    const listed = unknown.length > 1 ? await this.#options.readPods() : undefined
    for (const pod of pods) {
      const { uid } = pod
      const isRunning = byPod.get(uid)?.some(({ isEnded }) => !isEnded) === true
      const isFinished = !isRunning && listed?.has(uid) === false
      const known: KnownPod = this.#known.get(uid) ?? {
        spec: isFinished ? undefined : await this.#specOf(pod, listed),
        builds: new Map(),
      }
      known.isRunning = isRunning
      this.#known.set(uid, known)
      if (known.spec === undefined) continue
      for (const { image } of byPod.get(uid) ?? [])
        if (!known.builds.get(image)?.length)
          known.builds.set(image, await buildsOf(image, known.spec, containerd))
      const filter = `labels."io.kubernetes.pod.uid"==${JSON.stringify(uid)},labels."io.cri-containerd.kind"==container`
      known.snapshotter ||= (await containerd.containers(criNamespace, [filter]))[0]?.snapshotter
    }
  }

  async #specOf(pod: NonNullable<ImageUse['pod']>, listed?: Awaited<ReturnType<ReadPods>>) {
    const { readPods, hasOneReplica, isSelected, clock } = this.#options
    const spec = (listed?.has(pod.uid) ? listed : await readPods(pod)).get(pod.uid)
    // An older pod triggers nothing anyway.
    if (spec?.kind !== 'Deployment' || !isSelected(spec.kind) || clock.wallMs() - spec.createdMs >= stalledMs)
      return spec
    return { ...spec, isOnlyReplica: await hasOneReplica(pod.namespace, spec.workloadName) }
  }

  /**
   * Finds out which of these workloads have left the node. Only the API server knows of a pod that is pending or crashing. Call after
   * `update`. Throws if the request fails.
   */
  async follow(workloads: readonly string[]): Promise<void> {
    const nowMs = this.#options.clock.monotonicMs()
    const running = new Set(this.#known.values().map(({ spec, isRunning }) => isRunning && spec?.workload))
    const idle = workloads.filter((one) => !running.has(one))
    this.#idle = new Map(idle.map((one) => [one, this.#idle.get(one) ?? nowMs + schedulingMs]))
    const due = [...this.#idle].filter(([, dueMs]) => dueMs !== 'left' && dueMs <= nowMs)
    if (due.length === 0) return
    const scheduled = new Set((await this.#options.readPods()).values().map((spec) => spec?.workload))
    for (const [one] of due) this.#idle.set(one, scheduled.has(one) ? nowMs + schedulingMs : 'left')
  }

  hasLeft(workload: string): boolean {
    return this.#idle.get(workload) === 'left'
  }
}

/** The names in a pod's spec under which containerd has the image of one of its containers. */
async function buildsOf(
  imageRef: string,
  { images }: PodSpecFacts,
  containerd: Containerd,
): Promise<PodBuild[]> {
  const { repoTags = [], repoDigests = [] } = (await containerd.criImage(imageRef)) ?? {}
  const builds: PodBuild[] = []
  for (const { name, isAlwaysPulled } of images) {
    const reference = tryParseReference(name)
    if (reference === undefined) continue
    const { registry, repository } = reference
    const tag = reference.digest === undefined ? (reference.tag ?? 'latest') : undefined
    const stored = formatReference({ ...reference, tag })
    const isNamed = repoTags.includes(stored) || repoDigests.includes(stored)
    const digest = isNamed
      ? (await containerd.image(criNamespace, stored))?.target?.digest
      : repoDigests.find((one) => one.startsWith(`${registry}/${repository}@`))?.split('@')[1]
    if (digest && isDigest(digest))
      builds.push({ registry, repository, digest, tag, isNamed, isAlwaysPulled })
  }
  return builds
}
