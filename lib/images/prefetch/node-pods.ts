import type { ContainerdClient } from '../../adapters/stores/containerd/client.ts'
import { criNamespace } from '../../adapters/stores/containerd/timed-pins.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { ImageUse } from '../../base/core/kept-image.ts'
import { formatReference, tryParseReference } from '../../base/core/reference.ts'
import type { PodBuild, WorkloadPod } from './plan/planner.ts'
import type { PodSpecFacts, ReadPods } from './pod-reader.ts'

type Containerd = Pick<ContainerdClient, 'criImage' | 'image' | 'containers'>

interface KnownPod {
  /** Undefined for a pod that is gone, or belongs to no covered workload. */
  readonly spec: PodSpecFacts | undefined
  /** By the image of each container. A tag can move, so the first sighting counts. */
  readonly builds: Map<string, readonly PodBuild[]>
  snapshotter?: string | undefined
}

/**
 * The workloads on this node. The API server is asked once for each pod, and only for its owner and image names. The builds come from
 * containerd, because a pod's `image` can be patched while the old container runs.
 */
export class NodePods {
  readonly #readPods: ReadPods
  readonly #known = new Map<string, KnownPod>()

  constructor(readPods: ReadPods) {
    this.#readPods = readPods
  }

  current(): WorkloadPod[] {
    return [...this.#known.values()].flatMap(({ spec, builds, snapshotter }) =>
      spec && snapshotter ? { ...spec, snapshotter, builds: [...builds.values()].flat() } : [],
    )
  }

  /** If the API server or containerd fails, this throws and keeps what it has read. */
  async update(uses: readonly ImageUse[], containerd: Containerd): Promise<void> {
    const byPod = Map.groupBy(uses, ({ pod }) => pod?.uid)
    for (const uid of this.#known.keys()) if (!byPod.has(uid)) this.#known.delete(uid)
    const pods = [...byPod.values()].flatMap(([first]) => first?.pod ?? [])
    const unknown = pods.filter(({ uid }) => !this.#known.has(uid))
    const listed = unknown.length > 1 ? await this.#readPods() : undefined
    for (const pod of pods) {
      const { uid } = pod
      const known: KnownPod = this.#known.get(uid) ?? {
        spec: (listed?.has(uid) ? listed : await this.#readPods(pod)).get(uid),
        builds: new Map(),
      }
      this.#known.set(uid, known)
      if (known.spec === undefined) continue
      for (const { image } of byPod.get(uid) ?? [])
        if (!known.builds.get(image)?.length)
          known.builds.set(image, await buildsOf(image, known.spec, containerd))
      const filter = `labels."io.kubernetes.pod.uid"==${JSON.stringify(uid)},labels."io.cri-containerd.kind"==container`
      known.snapshotter ||= (await containerd.containers(criNamespace, [filter]))[0]?.snapshotter
    }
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
