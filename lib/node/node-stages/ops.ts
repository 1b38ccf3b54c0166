import { complete, merge } from '../../base/core/compose.ts'
import type { NodeView } from '../../base/core/ops-view.ts'
import type { Service } from '../../base/core/ports.ts'
import { problemsOf } from '../../base/core/problems.ts'
import { peerActions } from '../../mirror/routing/quarantine/release.ts'
import type { Mirror } from '../mirror.ts'
import { createOpsServer } from '../ops/server.ts'
import { outageActions } from '../outages.ts'
import { rehearsalActions } from '../rehearsal/actions.ts'
import { createNodeView } from '../status/create-view.ts'
import type { NodeContext } from './context.ts'
import type { NodeParts } from './mirror.ts'

interface StartProgress {
  readonly startedMs: number
  readonly isStarting: () => boolean
}

/** Creates the view behind the status, the metrics and the dashboard. */
export function createView(
  { common, options, exporter, late, network }: NodeContext,
  parts: NodeParts & { readonly mirror: Mirror },
  { startedMs, isStarting }: StartProgress,
): NodeView {
  const { clusterImports, pod, agent, server, issued } = parts
  const view = createNodeView({
    role: options.role,
    startedMs,
    clock: common.clock,
    credentials: parts.credentials,
    settings: parts.settings,
    mirror: parts.mirror,
    hosts: parts.hosts,
    imports: parts.imagesFolder,
    disks: parts.disks,
    containerd: parts.containerd,
    upstream: parts.upstream,
    registryClient: parts.registryClient,
    activity: parts.activity,
    requests: parts.requests,
    metrics: common.metrics,
    spread: parts.spread,
    pulls: parts.pulls,
    cpu: parts.cpu,
    cluster: agent,
    cloneGuard: parts.cloneGuard,
    kept: parts.kept,
    prefetch: parts.prefetch,
    isSelfRevoked: parts.isSelfRevoked,
    isStarting,
    listPods: options.listPods,
    startupImages: pod.startupImages,
    importStates: () => clusterImports.reconciler.progress(),
    clusterProblems: () => [
      ...clusterImports.problems(),
      ...pod.problems(),
      ...problemsOf('SERVERS_UNREACHABLE', ...(agent?.problems() ?? [])),
      ...problemsOf('SERVERS_DIVERGED', ...(server?.problems() ?? [])),
      ...problemsOf('CERTIFICATE_RENEWAL_FAILED', ...(issued?.problems() ?? [])),
    ],
    metricsText() {
      exporter.spegel?.advertised(network()?.catalog.summaries() ?? [])
      return exporter.text()
    },
  })
  late.view.provide(view)
  return view
}

/** Creates the ops API, with the commands of each feature. */
export function createOps(
  { common, options, network, late }: NodeContext,
  parts: NodeParts,
  view: NodeView,
): Service {
  const { config, log, clock } = common
  const { listPods, readNamespace } = options
  return createOpsServer(
    complete({
      view,
      socket: config.ops.socket,
      listen: config.ops.listen,
      credentials: parts.credentials,
      admin: merge(
        parts.server?.admin ?? {},
        peerActions(() => network()?.quarantine),
        outageActions(network),
        parts.spread.admin,
        parts.kept.admin,
        parts.repair.admin,
        rehearsalActions(complete(parts, { mirror: late.mirror.get(), clock, listPods, readNamespace })),
        parts.clusterImports.admin,
      ),
      log,
    }),
  )
}
