import type { ContentStore } from '../base/core/content-store.ts'
import { describeError } from '../base/core/errors.ts'
import type { Clock, Logger } from '../base/core/ports.ts'

/** The minimum time between store scans that missing blobs trigger. */
const minAuditGapMs = 2_000

/** Returns a function that rescans the store in the background, unless a scan has just started. */
export function throttledAudit(
  store: ContentStore,
  clock: Clock,
  log: Logger,
): (isRoutine?: boolean) => void {
  let auditedMs = Number.NEGATIVE_INFINITY
  return (isRoutine) => {
    if (clock.monotonicMs() - auditedMs < minAuditGapMs) return
    auditedMs = clock.monotonicMs()
    store
      .audit(isRoutine)
      .catch((error) => log.warn({ error: describeError(error) }, 'the store could not be listed'))
  }
}
