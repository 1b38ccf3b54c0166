import type { PodContainer } from '../../../../lib/adapters/stores/containerd/pod-containers.ts'
import type { Digest } from '../../../../lib/base/core/digest.ts'
import type { Problem } from '../../../../lib/base/core/problems.ts'
import type { OutdatedContainers } from '../../../../lib/images/import/cluster/outdated-containers.ts'
import type { ImportReconciler, SavedEntries } from '../../../../lib/images/import/cluster/reconciler.ts'
import { Distribution } from './distribution.ts'
import { MemoryStore } from './memory-store.ts'

export const layerBytes = 2000
const diskBytes = 1e8
const nothingSaved: SavedEntries = { entries: [], removing: [] }

/** `small` has space for a few images below the limit for copies, and `tight` is above that limit. */
export type DiskState = 'ample' | 'small' | 'tight' | 'full'

export class SimulatedNode {
  name: string
  readonly zone: string
  readonly architecture: string
  /** Undefined if the member record has no space for it. */
  createdMs: number | undefined
  store = new MemoryStore()
  saved = nothingSaved
  /** Undefined while the node is down. */
  reconciler: ImportReconciler | undefined
  outdated: OutdatedContainers | undefined
  distribution = new Distribution()
  containers: readonly PodContainer[] = []
  diskState: DiskState = 'ample'
  /** Nodes reach only their own side. The operator is on side 0. */
  side = 0
  marks = new Set<string>()
  /** The state that peers know, one tick late. */
  announced = { marks: new Set<string>(), blobs: new Set<Digest>() }

  constructor(index: number, architecture: string) {
    this.name = `node-${index}`
    this.zone = `zone-${index % 2}`
    this.architecture = architecture
  }

  get platform(): string {
    return `linux/${this.architecture}`
  }

  get disk() {
    const storedBytes = this.store.blobs.values().reduce((sum, { length }) => sum + length, 0)
    const emptyBytes = {
      ample: diskBytes,
      small: 0.2 * diskBytes + 12 * layerBytes,
      tight: 0.18 * diskBytes,
      full: 0,
    }
    return { freeBytes: Math.max(0, emptyBytes[this.diskState] - storedBytes), sizeBytes: diskBytes }
  }

  /** Starts a pod with the policy `IfNotPresent`, in place of the previous one. */
  run(image: string): void {
    const target = this.store.images.get(image)?.target
    const pod = { namespace: 'shop', name: 'app' }
    this.containers = target === undefined ? [] : [{ pod, image, imageId: this.store.idOf(target) }]
  }

  problems(): Problem[] {
    return [this.reconciler, this.outdated].flatMap((part) => part?.problems() ?? [])
  }

  stop(): void {
    this.outdated = undefined
    void this.reconciler?.stop()
    this.reconciler = undefined
    this.marks = new Set()
  }

  wipeEntries(): void {
    this.stop()
    this.saved = nothingSaved
  }

  wipe(): void {
    this.wipeEntries()
    this.store = new MemoryStore()
    this.distribution.bundles.clear()
    this.containers = []
  }
}
