// The differences between a holder and a node whose prefetch has only the start of a blob.

import { unfinishedParameter } from '../../../base/core/candidate.ts'
import type { TransferReport } from '../../../base/core/lookup.ts'
import type { HolderFailure } from './plan/holder-failure.ts'
import type { Holder } from './plan/holders.ts'
import type { RunningDeps, RunningJob } from './transfer-job.ts'

/** Unfinished data is expected to be missing, or to end early. */
export function outcomeOf(
  { unfinishedOn }: Holder,
  { outcome, status }: HolderFailure,
): TransferReport['outcome'] {
  return unfinishedOn && (outcome === 'broken' || status === 404) ? 'cancelled' : outcome
}

/** The ranking judges a peer's rate like that of a holder, but it must not take this node for a peer. */
export function termsFor(
  { unfinishedOn }: Holder,
  job: RunningJob,
  deps: RunningDeps,
): [RunningJob, RunningDeps] {
  if (unfinishedOn === undefined) return [job, deps]
  const path = `${job.path}&${unfinishedParameter}=1`
  if (unfinishedOn === 'peer') return [{ ...job, path }, deps]
  const { name: _, ...unreported } = job
  return [
    { ...unreported, path },
    { ...deps, control: { ...deps.control, transferStarted() {}, transferred() {} } },
  ]
}
