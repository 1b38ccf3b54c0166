import type { ClusterUpstreamView, UpstreamView } from '../../base/core/activity-view.ts'
import { stateLabels, stateNote } from '../../node/ops/page/upstream-words.js'
import { listSome } from './output.ts'

/** Describes each registry in use, for one node or for the cluster. */
export function upstreamLines(
  upstreams: readonly (UpstreamView & Partial<ClusterUpstreamView>)[] = [],
): string[] {
  return upstreams.flatMap((view) => {
    const {
      registry,
      state,
      since,
      nodes = [],
      upNodes = 0,
      servedPulls,
      servedPrivatePulls,
      failingPulls,
      waitingPulls,
    } = view
    const where = nodes.length > 0 ? ` on ${listSome(nodes)}` : ''
    const when = since === undefined ? ` (${stateNote(view)})` : ` since ${since.replace(/\.\d+/, '')}`
    const isFailing = state === 'down' || state === 'rate-limited'
    const details = [
      view.reason && `reason: ${stateNote(view)}`,
      state !== 'up' && upNodes > 0 && `nodes that last saw it up: ${upNodes}`,
      servedPulls > 0 &&
        `pulls served ${isFailing ? 'without it' : 'in recent outages'}: ${servedPulls}, of which ${servedPrivatePulls} private`,
      isFailing && failingPulls.length > 0 && `failing: ${listSome(failingPulls)}`,
      waitingPulls && `waiting: ${listSome(waitingPulls)}`,
    ]
    return [
      `${registry}: ${stateLabels[state]}${where}${when}`,
      ...details.flatMap((line) => (line ? `  ${line}` : [])),
    ]
  })
}
