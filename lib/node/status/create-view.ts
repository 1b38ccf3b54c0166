// Builds the read-only views of the ops API, such as status, lists and explanations, from the running services.

import type { NodeView } from '../../base/core/ops-view.ts'
import type { Metrics } from '../../base/core/ports.ts'
import type { ProblemCode } from '../../base/core/problems.ts'
import type { BuildState } from '../../images/import/desired/plan.ts'
import type { SpreadService } from '../../images/spread/service.ts'
import type { RecentRequests } from '../../mirror/routing/recent-requests.ts'
import { activityViews } from './activity-views.ts'
import { withBypassedNodes, withBypassOutlook } from './bypass-outlook.ts'
import { drainView, thoroughDrainView, withImports } from './drain-view.ts'
import { withAuthorization } from './explain-private.ts'
import { listViews } from './list-views.ts'
import { lostViews, withLostImages } from './lost-images.ts'
import { readyView, statusView } from './node-status.ts'
import { imageViews, peerViews, whereView } from './node-view.ts'
import { outageCounter } from './outage-count.ts'
import { outageMetrics } from './outage-metrics.ts'
import { withOutageOutlook } from './outage-outlook.ts'
import { bootReadiness, withBootObstacle, withStartupImages } from './startup-outlook.ts'
import { setStateMetrics } from './state-metrics.ts'
import type { StatusSources } from './status-sources.ts'

export interface NodeViewSources extends StatusSources {
  readonly requests: RecentRequests
  readonly spread: Pick<SpreadService, 'view'>
  readonly importStates: () => readonly BuildState[]
  readonly startupImages: () => readonly string[]
  readonly metrics: Metrics
  /** Renders all metrics in Prometheus text format. */
  readonly metricsText: () => Promise<string>
}

export function createNodeView(sources: NodeViewSources): NodeView {
  const { mirror, settings, clock } = sources
  const exportedProblems = new Set<ProblemCode>()
  const shared = () => {
    const network = mirror.network()
    return network && { ...network, connector: network.host }
  }
  const where: NodeView['where'] = (query) => {
    const from = shared()
    const { config, mirrors } = settings.current()
    const expectsOthers = sources.cluster !== undefined || config.bootstrap.length > 0
    return whereView(query, from && { ...from, expectsOthers, mirrors })
  }
  const lists = listViews(shared, clock)
  const images = () => {
    const from = shared()
    return from === undefined ? [] : imageViews(from)
  }
  const bootSettings = () => ({ ...settings.current().config, obstacle: sources.activity.boot?.obstacle() })
  const startup = withStartupImages(
    withOutageOutlook({ images, listImages: lists.listImages }, sources),
    sources.startupImages,
    bootSettings,
  )
  const outlook = withBypassOutlook(startup, sources)
  const outage = outageCounter({
    listImages: outlook.listImages,
    unlisted: () => sources.activity.cluster.unlisted(),
    startupImages: sources.startupImages,
    bootReadiness: (items) => bootReadiness(items, sources.startupImages(), bootSettings()),
    clock,
  })
  const lost = async () => {
    const { lostNames, cluster } = sources.activity
    const [own, reported] = await Promise.all([lostNames(), cluster.lost()])
    return lostViews(own, reported, cluster.peers())
  }
  const activity = activityViews(sources, where, () => sources.spread.view().fetching)
  const setOutageMetrics = outageMetrics(outage, sources, sources.metrics)
  return {
    status: () => statusView(sources),
    ready: () => readyView(sources),
    registries: () => mirror.network()?.catalog.summaries() ?? [],
    peers() {
      const from = shared()
      return from === undefined ? [] : peerViews(from)
    },
    where: (query) => withAuthorization(where(query), sources),
    ...lists,
    images: outlook.images,
    listImages: withLostImages(outlook.listImages, lost),
    outage: () =>
      withBypassedNodes(
        withBootObstacle(outage, sources.activity),
        sources.activity.cluster,
        settings.current().config.node.name,
      ),
    drainCheck: (node) => withImports(drainView(node, shared()), sources.importStates()),
    thoroughDrainCheck: async (node) =>
      withImports(await thoroughDrainView(node, shared()), sources.importStates()),
    spread: () => sources.spread.view(),
    request: (id) => sources.requests.get(id),
    ...activity,
    async cluster() {
      const [view, { length }] = await Promise.all([activity.cluster(), lost()])
      if (length === 0) return view
      return { ...view, health: view.health === 'healthy' ? 'warning' : view.health, lostImages: length }
    },
    metrics() {
      setStateMetrics(sources.metrics, sources, exportedProblems)
      setOutageMetrics()
      return sources.metricsText()
    },
  }
}
