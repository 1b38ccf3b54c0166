// Infers problems with containerd's configuration from its pulls, because managed platforms hide that configuration from pods.

import { LRUCache } from 'lru-cache'
import { type CheckLine, mirrorBypassed, warning } from '../../base/core/check-line.ts'
import { isMirrored, type MirrorSet } from '../../base/core/cluster.ts'
import type { StoreBlob, StoreChange, StoreImage } from '../../base/core/content-store.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { Clock } from '../../base/core/ports.ts'
import { parseStoredName } from '../../base/core/reference.ts'
import { someOf } from '../../base/core/some-of.ts'
import { addedBy, imageKey, type StoreView } from '../../base/core/store-view.ts'
import { maxPullMs, type PullLog } from '../../mirror/activity/pull-log.ts'
import type { TrackedRequest } from '../../mirror/activity/pull-record.ts'

const maxNames = 4096
const maxPulls = 64
/** A problem is reported only after this many pulls. A single one may coincide with a restart or a manual removal of content. */
const minPulls = 2

/** A CRI pull of a new image from a mirrored registry. */
interface FinishedPull {
  readonly registry: string
  readonly repository: string
  /** The key of the image's digest name. */
  readonly key: string
  /** The layers that it downloaded. Containerd skips those whose snapshots exist. */
  readonly downloaded: readonly Digest[]
  /** The pull sent no request to the mirror, and no pull from this registry has sent one since. */
  isBypass: boolean
}

export interface PullDiagnosticsOptions {
  readonly clock: Clock
  readonly pullLog: PullLog
  readonly mirrors: () => MirrorSet
  /** The value of `retainLayers`. */
  readonly retainsLayers?: () => boolean
  /** Changes when containerd restarts, which is when a new configuration takes effect. */
  readonly connectedMs: () => number | undefined
}

/** Compares the images that appear in containerd with the requests that the mirror received. */
export class PullDiagnostics {
  readonly #options: PullDiagnosticsOptions
  readonly #store: StoreView
  /**
   * The blobs that were requested or stored, and that belong to no finished pull yet. A bypass is a pull that containerd has made
   * without the mirror. The value of a stored blob is the number of bypasses that had been counted when it was stored. A pull counts as
   * a further bypass only if its manifest was stored after the previous bypass. Concurrent pulls thus count once, because they may all
   * have begun before Starling wrote hosts.toml.
   */
  readonly #downloads: LRUCache<string, number | 'requested'>
  #bypassCount = 0
  readonly #pulls = new LRUCache<Digest, FinishedPull>({ max: maxPulls })
  #connectedMs: number | undefined
  #hasSnapshot = false

  constructor(options: PullDiagnosticsOptions) {
    this.#options = options
    this.#store = options.pullLog.store
    const perf = { now: () => options.clock.monotonicMs() }
    this.#downloads = new LRUCache({ max: maxNames, ttl: maxPullMs, perf })
    options.pullLog.subscribe({
      requested: (request) => this.#requested(request),
      stored: (change, newBlobs) => this.#stored(change, newBlobs),
    })
  }

  #requested(request: TrackedRequest): void {
    const { report, part, isRunning } = request
    // Only Starling's own commands send an ID.
    if (part === undefined || isRunning || report.id !== undefined) return
    if (part.kind === 'blobs' && part.request === request) this.#downloads.set(part.target, 'requested')
    for (const pull of this.#pulls.values()) if (pull.registry === report.registry) pull.isBypass = false
  }

  #stored(change: StoreChange, newBlobs: readonly StoreBlob[]): void {
    this.#forgetAfterRestart()
    // The first snapshot is skipped, because it lists earlier pulls. A later snapshot may include part of a current pull.
    const isSkipped = !this.#hasSnapshot
    this.#hasSnapshot ||= change.type === 'snapshot'
    if (isSkipped) return
    for (const { digest } of newBlobs) this.#downloads.set(digest, this.#bypassCount)
    const { images } = addedBy(change)
    for (const image of images) if (this.#downloads.has(image.target)) this.#record(image)
    for (const { imported, target } of images) if (imported) this.#pulls.delete(target)
  }

  /**
   * Reports the inferred problems.
   * @param known problems found in the configuration itself. One with the same `cost` replaces the inferred problem.
   */
  lines(known: readonly CheckLine[]): CheckLine[] {
    this.#forgetAfterRestart()
    const mirrors = this.#options.mirrors()
    const pulls = [...this.#pulls.rvalues()].flatMap((pull) =>
      pull && this.#isFromCri(pull) && isMirrored(mirrors, pull.registry) ? pull : [],
    )
    // Discards bypasses with a known cause. Otherwise they would be reported after a fix that does not restart containerd.
    if (known.some(({ cost, verdict }) => cost === mirrorBypassed && verdict === 'wrong'))
      for (const pull of pulls) pull.isBypass = false
    const bypasses = [
      ...Map.groupBy(
        pulls.filter(({ isBypass }) => isBypass),
        ({ registry }) => registry,
      ).values(),
    ]
      .filter(({ length }) => length >= minPulls)
      .flat()
    const withoutLayers = pulls.filter(
      ({ downloaded }) =>
        downloaded.length > 0 && !downloaded.some((digest) => this.#store.blobs.has(digest)),
    )
    const isExplained = known.some(({ cost }) => cost === 'not-shared')
    return [
      ...(bypasses.length === 0 ? [] : [bypassLine(bypasses)]),
      ...(withoutLayers.length < minPulls || isExplained
        ? []
        : [missingLayersLine(withoutLayers, this.#options.retainsLayers?.())]),
    ]
  }

  /**
   * Whether the image still exists and came from CRI. `#record` cannot decide this, because the labels and names that
   * identify other clients appear later.
   */
  #isFromCri({ key }: FinishedPull): boolean {
    const image = this.#store.images.get(key)
    if (image === undefined || image.imported === true) return false
    // Talos pulls without the mirror, drops the layers and names the image by its target. CRI uses the config's digest.
    return !this.#store.images.has(imageKey(image.namespace, image.target))
  }

  #record({ namespace, name, target }: StoreImage): void {
    // CRI adds a digest name to each pull. Clients such as ctr add none, and use the mirror only if configured to.
    const { registry, repository, digest } = parseStoredName(name) ?? {}
    if (registry === undefined || repository === undefined || digest !== target) return
    // Starling's own import has source labels and a digest name too, so only its other names identify it.
    if (this.#store.images.values().some((other) => other.imported && other.target === target)) return
    // Imported content has no source label, and that of an excluded repository is hidden.
    const isPulled = (this.#store.blobs.get(target)?.sources.length ?? 0) > 0
    if (!isPulled) return
    const isAfterBypass = this.#downloads.get(target) === this.#bypassCount
    this.#downloads.delete(target)
    const layers = this.#layersOf(target)
    const downloaded = layers.filter((layer) => this.#downloads.delete(layer))
    const { pullLog } = this.#options
    const wasRequested = pullLog
      .pulls()
      .filter((pull) => pullLog.isRecent(pull))
      .some(
        (pull) => pull.repository === repository || [target, ...layers].some((one) => pull.parts.has(one)),
      )
    const isBypass = isAfterBypass && !wasRequested && isMirrored(this.#options.mirrors(), registry)
    if (isBypass) this.#bypassCount++
    this.#pulls.set(target, { registry, repository, key: imageKey(namespace, name), downloaded, isBypass })
  }

  /** The layers that a manifest names after its config, or those of the stored manifests of an index. */
  #layersOf(target: Digest): Digest[] {
    const childrenOf = (digest: Digest) => this.#store.blobs.get(digest)?.children ?? []
    const manifests = childrenOf(target).filter((child) => childrenOf(child).length > 0)
    return (manifests.length > 0 ? manifests : [target]).flatMap((manifest) => childrenOf(manifest).slice(1))
  }

  #forgetAfterRestart(): void {
    const connectedMs = this.#options.connectedMs()
    if (connectedMs === this.#connectedMs) return
    this.#connectedMs = connectedMs
    this.#hasSnapshot = false
    for (const evidence of [this.#pulls, this.#downloads]) evidence.clear()
  }
}

const namesOf = (pulls: readonly FinishedPull[]) =>
  someOf([...new Set(pulls.map(({ registry, repository }) => `${registry}/${repository}`))], 3)

function bypassLine(pulls: readonly FinishedPull[]): CheckLine {
  const detail = `${pulls.length} images were pulled without a request to it (${namesOf(pulls)}); list this mirror first in containerd's configuration for these registries, or remove them from mirrors`
  return { what: 'recent pulls', ...warning('MIRROR_BYPASSED', detail, mirrorBypassed) }
}

function missingLayersLine(pulls: readonly FinishedPull[], retainsLayers = false): CheckLine {
  const cause = retainsLayers
    ? "retainLayers covers only the pulls that reach the mirror, and not a snapshotter's own downloads"
    : 'containerd probably runs with discard_unpacked_layers = true'
  const fix = "Search the node's log for retainLayers, and check that containerd tries the mirror first"
  const detail = `the layers of ${pulls.length} images were deleted after their pull (${namesOf(pulls)}); ${cause}`
  return {
    what: 'recent pulls',
    ...warning('LAYERS_MISSING', detail, 'not-shared'),
    ...(retainsLayers && { fix }),
  }
}
