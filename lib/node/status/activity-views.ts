import type { NodeView } from '../../core/ops-view.ts'
import type { Activity } from '../activity.ts'
import { type ExplainSources, explainView } from './explain.ts'
import type { StatusSources } from './status-sources.ts'

/** The ops API views for transfers, history, events and explanations. */
export function activityViews(
  activity: Activity,
  sources: StatusSources,
  where: NodeView['where'],
  fetching: ExplainSources['fetching'],
): Pick<NodeView, 'transfers' | 'history' | 'activity' | 'explain' | 'follow'> {
  const { transfers, history, events, cluster } = activity
  return {
    transfers: () => transfers.view(),
    history: () => history.view(),
    activity: () =>
      cluster.view({
        name: sources.settings.current().config.node.name,
        peerId: sources.credentials.current().peerId,
      }),
    explain: (query) => explainView(query, { ...sources, transfers, where, fetching }),
    follow: (listener, after) => events.follow(listener, after),
  }
}
