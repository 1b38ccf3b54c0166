import type { ExplainView } from '../../base/core/activity-view.ts'
import type { FlightView } from '../../base/core/ops-view.ts'
import { someOf } from '../../base/core/some-of.ts'

/** Names the leaders whose data this node is waiting for. Such requests occupy containerd's download slots for every image. */
export function leaderStep(flights: readonly FlightView[]): ExplainView['steps'][number] | undefined {
  const waiting = flights.filter(({ waitingMs, leader }) => waitingMs !== undefined && leader !== null)
  if (waiting.length === 0) return undefined
  const leaders = someOf([...new Set(waiting.flatMap(({ leader }) => leader ?? []))], 3)
  const seconds = Math.round(Math.max(...waiting.map(({ waitingMs = 0 }) => waitingMs)) / 1000)
  const text = `a shared download has received no data from ${leaders} for ${seconds} s; a leader that is slower than the registry is replaced`
  return { step: 'order', state: 'warning', code: 'waiting-for-leader', text }
}
