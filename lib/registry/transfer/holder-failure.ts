import type { TransferReport } from '../../core/lookup.ts'

/** Ends a request to a holder. `kind` determines whether and when `Holders` selects that holder again. */
export class HolderFailure extends Error {
  readonly kind: 'failed' | 'broke-off' | 'busy' | 'slow' | 'disagrees' | 'unread'
  readonly outcome: TransferReport['outcome']
  readonly status: number | undefined
  readonly retryAfterMs: number

  constructor(
    kind: HolderFailure['kind'],
    outcome: TransferReport['outcome'],
    reason: string,
    more: { readonly status?: number | undefined; readonly retryAfterMs?: number } = {},
  ) {
    super(reason)
    this.kind = kind
    this.outcome = outcome
    this.status = more.status
    this.retryAfterMs = more.retryAfterMs ?? 0
  }
}
