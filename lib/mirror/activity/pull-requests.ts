import { evictOldest } from '../../base/core/bounded.ts'
import type { StoreChange } from '../../base/core/content-store.ts'
import { type ContentRequest, isMiss, type RequestReport } from '../../base/core/lookup.ts'
import type { Clock } from '../../base/core/ports.ts'
import type { OfferFilter } from '../../base/core/reference.ts'

const maxManifests = 128
const maxBlobs = 512

/** Containerd's latest request for a tag or digest. Times are from the wall clock. */
export interface PullRequest extends ContentRequest {
  readonly registry: string
  readonly startedMs: number
  /** The last sign of activity. */
  activeMs: number
  /** An image with this tag or digest was stored after the request. */
  isStored: boolean
  /** Containerd sends HEAD only for the tag or digest that names the pull. */
  readonly isName: boolean
  readonly isRunning: boolean
  readonly bytes: number
  readonly sizeBytes: number | undefined
  readonly source: 'local' | 'peers' | 'registry'
  readonly from: readonly string[]
}

/** Records containerd's requests. They are assembled into pulls only for a viewer, by `listPulls`. */
export class PullRequests {
  readonly #clock: Clock
  /** Separate limits keep the layers of a pull from evicting its name. */
  readonly #requests = { manifests: new Map<string, PullRequest>(), blobs: new Map<string, PullRequest>() }

  constructor(clock: Clock) {
    this.#clock = clock
  }

  record(report: RequestReport, isRunning: boolean): void {
    const { registry, fromPeer, id, lazy, method, startedAtMs, peers } = report
    // Starling's own commands send an ID.
    if (registry === undefined || fromPeer || id !== undefined || lazy) return
    const content = report.content
    if (content === undefined || (content.kind === 'blobs' && method !== 'GET')) return
    const { kind, repository, target } = content
    const requests = this.#requests[kind]
    const key = `${registry}/${repository}${target.includes(':') ? '@' : ':'}${target}`
    // Threads report in batches, so a request can arrive after the one that resumed it.
    const earlier = requests.get(key)
    if (startedAtMs < (earlier?.startedMs ?? 0) && !isRunning) return
    const isMissed = isMiss(report)
    requests.delete(key)
    requests.set(key, {
      registry,
      repository,
      kind,
      target,
      startedMs: startedAtMs,
      activeMs: this.#clock.wallMs(),
      isStored: false,
      isName: method === 'HEAD' || (earlier?.isName === true && !earlier.isStored),
      isRunning,
      bytes: isMissed ? 0 : report.bytes,
      sizeBytes: isMissed ? undefined : report.sizeBytes,
      source: isMissed ? 'registry' : report.local === true ? 'local' : 'peers',
      from: peers,
    })
    evictOldest(requests, kind === 'blobs' ? maxBlobs : maxManifests)
  }

  stored(change: StoreChange): void {
    if (change.type !== 'image-put' && change.type !== 'snapshot') return
    const images = change.type === 'snapshot' ? change.images : [change.image]
    const targets = new Set<string>(images.map(({ target }) => target))
    // In a snapshot, a tag may still name the image that a running pull replaces.
    const name = change.type === 'snapshot' ? undefined : change.image.name
    for (const [key, request] of this.#requests.manifests)
      if (key === name || targets.has(request.target)) request.isStored = true
  }

  /** Omits each repository in which an excluded image was requested, because peers receive the list of pulls. */
  shared(filter: OfferFilter): PullRequest[] {
    const all = [...this.#requests.manifests.values(), ...this.#requests.blobs.values()]
    const isExcluded = ({ registry, repository, target }: PullRequest) =>
      filter.excludes(registry, repository, target.includes(':') ? undefined : target)
    const excluded = new Set(all.filter(isExcluded).map(({ repository }) => repository))
    return all.filter(({ repository }) => !excluded.has(repository))
  }
}
