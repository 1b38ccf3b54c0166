import { StarlingError } from '../core/errors.ts'
import type { RequestReport } from '../core/lookup.ts'
import type { RequestView } from '../core/ops-view.ts'

const maxRequests = 512

/** Keeps the outcomes of recent requests that had an ID, so that `starling pull` can show their sources. */
export class RecentRequests {
  readonly #views = new Map<string, RequestView>()

  add(report: RequestReport): void {
    const { id, status, source, reason, reasonCode, shares = [], bytes, durationMs, fromPeer } = report
    if (id === undefined || fromPeer) return
    this.#views.delete(id)
    this.#views.set(id, { id, status, source, reason, reasonCode, shares, bytes, durationMs })
    for (const oldest of this.#views.keys()) {
      if (this.#views.size <= maxRequests) break
      this.#views.delete(oldest)
    }
  }

  /** @throws StarlingError NOT_FOUND */
  get(id: string): RequestView {
    const view = this.#views.get(id)
    if (view === undefined) throw new StarlingError('NOT_FOUND', 'no recently finished request has that ID')
    return view
  }
}
