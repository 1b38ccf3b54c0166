import { hash } from 'node:crypto'
import type { Digest } from '../../../lib/base/core/digest.ts'
import { workloadKinds } from '../../../lib/base/core/pods.ts'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { NodePods } from '../../../lib/images/prefetch/node-pods.ts'
import type { PrefetchCluster } from '../../../lib/images/prefetch/plan/cluster.ts'
import { PrefetchPlanner } from '../../../lib/images/prefetch/plan/planner.ts'
import { podReader } from '../../../lib/images/prefetch/pod-reader.ts'
import type { MarkGossip } from './gossip.ts'
import { podApi, podObject, type TestPod } from './pods.ts'

export const buildDigest = (seed: string) => `sha256:${hash('sha256', seed)}` as Digest

/** `running` lists the image of each container as `NAME#SEED`. By default it is that of the spec, with its name as the seed. */
export type RunningPod = Omit<TestPod, 'name' | 'createdMs'> & { readonly running?: readonly string[] }

/** The real code from the API server's response to the plan, with a stand-in for containerd. */
export class PlannedNode {
  readonly api = podApi(() => this.#pods.map(({ object }) => object))
  readonly #index: number
  readonly #gossip: MarkGossip
  readonly #planner = new PrefetchPlanner()
  /** Of every Deployment. */
  replicas = 3
  kinds: readonly string[] = workloadKinds
  readonly known = new NodePods({
    readPods: podReader(this.api.send, 'node', new AbortController().signal),
    hasOneReplica: async () => this.replicas === 1,
    isSelected: (kind) => this.kinds.includes(kind),
    clock: { monotonicMs: () => this.#gossip.nowMs, wallMs: () => this.#gossip.nowMs },
  })
  readonly view: PrefetchCluster
  #pods: { object: ReturnType<typeof podObject>; running: readonly string[] }[] = []
  #count = 0

  constructor(index: number, gossip: MarkGossip, more: Partial<PrefetchCluster> = {}) {
    this.#index = index
    this.#gossip = gossip
    this.view = gossip.view(index, more)
  }

  /** Replaces all pods of the node. */
  async run(...pods: readonly RunningPod[]): Promise<void> {
    this.#pods = pods.map((pod) => ({
      object: podObject({
        ...pod,
        name: `pod-${this.#index}-${++this.#count}`,
        createdMs: this.#gossip.nowMs,
      }),
      running: pod.running ?? pod.images.map((name) => `${name}#${name}`),
    }))
    await this.list()
  }

  list(): Promise<void> {
    const uses = this.#pods.flatMap(({ object, running }) =>
      running.map((image) => ({
        namespace: 'k8s.io',
        image,
        pod: object.metadata,
        sinceMs: 0,
        lastUsedMs: 0,
      })),
    )
    let digest = ''
    return this.known.update(uses, {
      async criImage(image) {
        const [name = '', seed = ''] = image.split('#')
        const reference = parseReference(name)
        digest = reference.digest ?? buildDigest(seed)
        const repoDigests = [`${reference.registry}/${reference.repository}@${digest}`]
        return { id: image, repoTags: reference.digest ? [] : [name], repoDigests }
      },
      image: async (_, name) => ({ name, labels: {}, target: { digest, mediaType: '', size: 0 } }),
      containers: async () => [{ id: '', image: '', snapshotter: 'overlayfs', createdAt: null }],
    })
  }

  plan() {
    const plan = this.#planner.step(this.known.current(), this.view, this.#gossip.nowMs)
    this.#gossip.announce(this.#index, 'prefetch', plan.marks)
    return plan
  }
}
