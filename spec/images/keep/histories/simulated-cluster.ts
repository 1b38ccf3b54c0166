import { setImmediate } from 'node:timers/promises'
import { parseConfig } from '../../../../lib/base/config/config-file.ts'
import type { StoreBlob, StoreImage } from '../../../../lib/base/core/content-store.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import { defaultCopyLimit } from '../../../../lib/base/core/kept-image.ts'
import type { KeepCluster } from '../../../../lib/images/keep/plan/cluster.ts'
import type { KeepPolicy } from '../../../../lib/images/keep/plan/policy.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { changedRepositories } from './differences.ts'
import { type NodeOptions, type SimulatedImage, SimulatedNode } from './simulated-node.ts'

export const [minuteMs, dayMs] = [60_000, 86_400_000]

export function policyOf(yaml: string): KeepPolicy {
  const config = parseConfig(yaml, '/x/config.yaml', { hostname: 'h' })
  const { diskLimits } = config
  return {
    used: config.keepUsed,
    rules: config.keep,
    diskLimits,
    maxCopies: defaultCopyLimit,
    awaitsRules: false,
    isExcluded: () => false,
    hasImports: () => false,
  }
}

/** Nodes on a virtual clock. Each sees the announcements and failures of the others one step late. */
export class SimulatedCluster {
  readonly nodes: SimulatedNode[] = []
  readonly images = new Map<Digest, SimulatedImage>()
  readonly counts = { copies: 0, downloads: 0, renewals: 0 }
  readonly clock = { monotonicMs: () => this.#nowMs, wallMs: () => 1e12 + this.#nowMs }
  policy: KeepPolicy
  /** Every download waits for it. */
  transfer: Promise<unknown> = Promise.resolve()
  /** Every request waits for its result. */
  deliver = (): Promise<unknown> => Promise.resolve()
  /** Every copy waits for it. */
  write: Promise<unknown> | undefined
  /** Every change of an existing copy waits for it. */
  rewrite: Promise<unknown> | undefined
  hasChanged = true
  isRegistryUp = true
  /** The registry fails only for these repositories. */
  readonly failing = new Set<string>()
  isPrivate = false
  /** Every node plans all its images in every step. */
  plansCompletely = false
  /** The nodes see no announcement or failure meanwhile. */
  isGossipStalled = false
  #nowMs = 0
  #announced: (Pick<SimulatedNode, 'record' | 'isPassive' | 'marks' | 'stored' | 'side'> & {
    images: StoreImage[]
  })[] = []

  constructor(settings = 'keepUsed: {enabled: true}') {
    this.policy = policyOf(settings)
  }

  add(options: NodeOptions = {}): SimulatedNode {
    const node = new SimulatedNode(this, `node-${this.nodes.length}`, options)
    this.nodes.push(node)
    node.start()
    return node
  }

  /** Creates the next build of `repository:tag`. All builds share a base layer of size 1. */
  build(target: string, sizeBytes = 10): SimulatedImage {
    const blob = (seed: string, size: number, children?: Digest[]) =>
      ({ digest: fakeDigest(seed), sizeBytes: size, sources: [], children }) satisfies StoreBlob
    const layers = [blob(`layer ${this.images.size}`, sizeBytes), blob('base', 1)]
    const manifest = blob(
      `manifest ${this.images.size}`,
      0,
      layers.map(({ digest }) => digest),
    )
    const image = { name: `r.test/${target}`, digest: manifest.digest, blobs: [manifest, ...layers] }
    this.images.set(image.digest, image)
    return image
  }

  live(): SimulatedNode[] {
    return this.nodes.filter(({ isUp }) => isUp)
  }

  reachableFrom({ side }: SimulatedNode): SimulatedNode[] {
    return this.live().filter((node) => node.side === side)
  }

  /** The builds that `status` reports as lost. */
  reportedLosses(): Digest[] {
    return [...new Set(this.live().flatMap(({ losses }) => losses?.list().map(({ digest }) => digest) ?? []))]
  }

  keepers({ digest }: SimulatedImage): SimulatedNode[] {
    return this.live().filter(({ copies }) => copies.values().some(({ copy }) => copy.digest === digest))
  }

  /** The builds that kept copies have under a name. */
  keptUnder(name: string): Digest[] {
    const images = this.live().flatMap((node) => node.images())
    return [...new Set(images.flatMap((one) => (one.kept && one.name === name ? one.target : [])))]
  }

  configure(settings: string): void {
    this.policy = policyOf(settings)
    for (const { reconciler } of this.nodes) reconciler?.settingsChanged()
  }

  viewOf({ record: self, side }: SimulatedNode): KeepCluster {
    const all = this.#announced.filter((node) => node.side === side)
    return {
      self,
      registries: () => ['r.test'],
      nodes: () => all.flatMap(({ record, isPassive }) => (isPassive ? [] : record)),
      marked: ({ text }) =>
        all.flatMap(({ record: node, marks }) =>
          marks.filter((mark) => mark.text === text).map(({ value = 0 }) => ({ node, value })),
        ),
      holders: (_, blobs) =>
        all.flatMap(({ record, stored }) => (blobs.every((one) => stored.has(one)) ? record.peerId : [])),
      builds({ registry, repository }, tag) {
        const name = `${registry}/${repository}:${tag}`
        return all
          .flatMap(({ images }) => images.filter((one) => one.name === name))
          .map(({ target }) => target)
      },
      notedMs: () => undefined,
      formerTags: () => [],
    }
  }

  /** Long steps skip time quickly. */
  async pass(durationMs: number, stepMs = 2000): Promise<void> {
    for (let passedMs = 0; passedMs < durationMs; passedMs += stepMs) {
      this.#nowMs += stepMs
      for (const node of this.nodes) node.expireLeases()
      const live = this.live()
      if (this.hasChanged && !this.isGossipStalled) {
        this.hasChanged = false
        const before = this.#announced
        this.#announced = live.map((node) => ({
          ...node,
          marks: [...node.marks, ...node.useMarks],
          images: node.images(),
        }))
        const changed = changedRepositories(before, this.#announced)
        for (const { reconciler, losses } of live)
          for (const part of [reconciler, losses]) part?.clusterChanged(changed)
      }
      for (const node of live)
        if (this.#nowMs % (10 * minuteMs) < stepMs || this.#nowMs >= node.listsAtMs) node.reportUse()
      for (const { reconciler, losses } of this.plansCompletely ? live : [])
        for (const part of [reconciler, losses]) part?.clusterChanged()
      // A long step includes the short one in which a node acts on a response.
      for (let round = stepMs > 15 * minuteMs ? 2 : 1; round > 0; round--) {
        await Promise.all(live.map(({ reconciler }) => reconciler?.step()))
        await setImmediate()
      }
      if (this.#nowMs % 20_000 < stepMs) for (const { losses } of live) await losses?.watch(2)
      for (const node of live) node.checkDisk()
    }
  }
}
