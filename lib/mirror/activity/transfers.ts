// Activity tracking turns request reports, store changes and membership changes into the transfers, traffic totals and
// events that the CLI and the dashboard show. All of it has size limits, and only the traffic is persisted.

import type { TransfersView, TransferView } from '../../base/core/activity-view.ts'
import type { StoreBlob, StoreImage } from '../../base/core/content-store.ts'
import { isMiss, type RequestReport } from '../../base/core/lookup.ts'
import { parseStoredName } from '../../base/core/reference.ts'
import { Ring } from './ring.ts'
import type { RunningPulls, TrackedRequest } from './running-pulls.ts'

/** The limit applies per category, so that peer requests cannot evict the record of a miss. */
const maxKept = 256
/** An outage explains earlier misses for this long, because it is detected only when the kubelet retries. */
const outageDelayMs = 30_000

interface Kept {
  readonly id: number
  readonly report: RequestReport
  /** Size of a blob that containerd downloaded from the upstream registry, known once the blob is stored. */
  storedBytes?: number
  /** The outcome of the pull that the request belongs to. */
  outcome: Pick<TransferView, 'image' | 'registryProblem'>
}

/** Lists running and recently finished manifest and blob requests. */
export class Transfers {
  readonly #served = new Ring<Kept>(maxKept)
  readonly #missed = new Ring<Kept>(maxKept)
  readonly #uploaded = new Ring<Kept>(maxKept)
  readonly #pulls: RunningPulls
  readonly #hasImage: (name: string) => boolean

  /** @param hasImage whether the local store has an image of this name */
  constructor(pulls: RunningPulls, hasImage: (name: string) => boolean) {
    this.#pulls = pulls
    this.#hasImage = hasImage
  }

  ended({ id, report }: TrackedRequest): void {
    const { fromPeer, status } = report
    // Rejected peer requests are routine: the peer just tries another holder.
    if ((fromPeer && status >= 400) || report.content === undefined) return
    const ring = fromPeer ? this.#uploaded : isMiss(report) ? this.#missed : this.#served
    const name = pulledName(report)
    const outcome: Kept['outcome'] =
      name === undefined ? {} : { image: this.#hasImage(name) ? 'present' : 'absent' }
    ring.push({ id, report, outcome })
  }

  /** Attributes a new image to its latest request, so that earlier attempts remain incomplete. */
  imageStored({ name, target }: StoreImage): void {
    const reference = parseStoredName(name)
    if (reference === undefined) return
    const names = [name, `${reference.registry}/${reference.repository}@${target}`]
    const [latest] = [...this.#served.values(), ...this.#missed.values()]
      .filter(({ report }) => names.includes(pulledName(report) ?? ''))
      .sort(newestFirst)
    if (latest !== undefined) latest.outcome = { ...latest.outcome, image: 'stored' }
  }

  /** Records a registry's outage in its recent misses, which thus keep their explanation after it ends. */
  registryUnreachable(registry: string, registryProblem: string, nowMs: number): void {
    for (const kept of this.#missed.values()) {
      if (kept.report.registry === registry && nowMs - endMs(kept.report) < outageDelayMs)
        kept.outcome = { ...kept.outcome, registryProblem }
    }
  }

  /** Fills in the sizes of missed blobs once they appear in the store. */
  stored(blobs: readonly StoreBlob[]): void {
    if (blobs.length === 0) return
    const waiting = this.#missed.values().filter(({ storedBytes }) => storedBytes === undefined)
    const targets = Map.groupBy(waiting, ({ report }) => report.content?.target ?? '')
    for (const { digest, sizeBytes } of targets.size === 0 ? [] : blobs)
      for (const kept of targets.get(digest) ?? []) kept.storedBytes = sizeBytes
  }

  view(): TransfersView {
    const running = this.#pulls
      .requests()
      .flatMap(({ id, report }) => (report.content ? transferView(id, 'running', report) : []))
    return { running: running.sort((a, b) => a.id - b.id), recent: this.recent() }
  }

  /** Returns recently finished transfers, newest first. */
  recent(matches: (report: RequestReport) => boolean = () => true): TransferView[] {
    return [this.#served, this.#missed, this.#uploaded]
      .flatMap((ring) => ring.values())
      .filter(({ report }) => matches(report))
      .sort(newestFirst)
      .map(({ id, report, outcome, storedBytes = null }) => {
        const view = { ...transferView(id, stateOf(report), report), ...outcome }
        return view.state === 'missed' ? { ...view, sizeBytes: storedBytes } : view
      })
  }
}

/** The start has only whole milliseconds, so a fraction could swap two consecutive requests. */
const endMs = ({ startedAtMs, durationMs }: RequestReport) => Math.floor(startedAtMs + durationMs)
const newestFirst = (a: Kept, b: Kept) => endMs(b.report) - endMs(a.report) || b.id - a.id

/** The image name in a manifest request of containerd. Starling's own commands send an ID, and may store nothing. */
function pulledName(report: RequestReport): string | undefined {
  const request = report.fromPeer || report.id !== undefined ? undefined : report.content
  if (request?.kind !== 'manifests' || report.registry === undefined) return undefined
  return `${report.registry}/${request.repository}${request.target.includes(':') ? '@' : ':'}${request.target}`
}

function stateOf(report: RequestReport): TransferView['state'] {
  if (isMiss(report)) return 'missed'
  return report.incomplete || report.status === 0 ? 'broken' : 'done'
}

function transferView(id: number, state: TransferView['state'], report: RequestReport): TransferView {
  const { registry = null, source, peers, fromPeer, client = '', durationMs, reason, reasonCode } = report
  const { repository = '', target = '' } = report.content ?? {}
  const hasContent = report.status < 400
  return {
    id,
    state,
    registry,
    repository,
    target,
    source,
    from: peers,
    client: fromPeer ? client : null,
    bytes: hasContent ? report.bytes : 0,
    sizeBytes: hasContent ? (report.sizeBytes ?? null) : null,
    startedAt: new Date(report.startedAtMs).toISOString(),
    durationMs: Math.round(durationMs * 10) / 10,
    reason,
    reasonCode,
  }
}
