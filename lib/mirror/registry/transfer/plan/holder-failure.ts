import type { HolderUnavailability, TransferReport } from '../../../../base/core/lookup.ts'

/** Ends a request to a holder. `kind` determines whether and when `Holders` selects that holder again. */
export class HolderFailure extends Error {
  readonly kind: 'failed' | 'broke-off' | 'busy' | 'slow' | 'disagrees' | 'unread'
  readonly outcome: TransferReport['outcome']
  readonly status: number | undefined
  readonly retryAfterMs: number
  /** Undefined if waiting for the holder cannot help, as after a 404. */
  readonly unavailability: HolderUnavailability | undefined

  constructor(
    kind: HolderFailure['kind'],
    outcome: TransferReport['outcome'],
    reason: string,
    more: {
      readonly status?: number | undefined
      readonly retryAfterMs?: number
      readonly isTimeout?: boolean
    } = {},
  ) {
    super(reason)
    this.kind = kind
    this.outcome = outcome
    this.status = more.status
    this.retryAfterMs = more.retryAfterMs ?? 0
    if (kind === 'busy') this.unavailability = 'busy'
    else if (more.isTimeout === true) this.unavailability = 'stalled'
    else if (outcome === 'stalled' || outcome === 'unreachable' || outcome === 'broken')
      this.unavailability = 'failed'
  }
}
