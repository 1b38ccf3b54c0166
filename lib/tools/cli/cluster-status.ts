// `starling status --cluster`

import { setTimeout as delay } from 'node:timers/promises'
import type { OpsClient } from '../../adapters/ops-client/client.ts'
import type { ClusterHealthView, NodeHealthView } from '../../base/core/activity-view.ts'
import { StarlingError } from '../../base/core/errors.ts'
import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import { formatSize } from '../../base/core/units.ts'
import { incidentWords } from '../../node/ops/page/causes.js'
import { causeLines, incidentLine } from './cause-text.ts'
import { outageLines } from './outage-text.ts'
import { formatFacts, formatTable, listSome } from './output.ts'
import type { Paint } from './terminal.ts'
import { upstreamLines } from './upstream-text.ts'

const pollIntervalMs = 1000
/** Beyond this many rows, the table lists only the nodes that need attention. */
const maxRows = 50

const paints: Readonly<Record<string, Paint>> = {
  healthy: 'green',
  warning: 'yellow',
  unknown: 'yellow',
  error: 'red',
  down: 'red',
  left: 'dim',
}
const unknownReasons = {
  down: 'the node is down',
  'no-response': 'the node did not respond',
}

/** Whether every node has reported, and none has an error. */
export function isOperational({ health }: ClusterHealthView): boolean {
  return health === 'healthy' || health === 'warning'
}

/**
 * Polls until the cluster is operational or the timeout passes, and returns the last result.
 * @param onWaiting called when the reason for waiting changes
 * @throws StarlingError OPS_UNAVAILABLE if the local node is still unreachable at the timeout
 */
export async function waitForCluster(
  node: Pick<OpsClient, 'cluster'>,
  timeoutMs: number,
  onWaiting: (reason: string) => void,
): Promise<ClusterHealthView> {
  const deadlineMs = performance.now() + timeoutMs
  const leftMs = () => Math.max(0, deadlineMs - performance.now())
  let lastReason = ''
  for (;;) {
    const cluster = await node.cluster().catch((error) => {
      if (leftMs() > 0 && error instanceof StarlingError && error.code === 'OPS_UNAVAILABLE') return undefined
      throw error
    })
    if (cluster !== undefined && (isOperational(cluster) || leftMs() === 0)) return cluster
    const reason = cluster === undefined ? 'the local node is not responding' : waitingText(cluster)
    if (reason !== lastReason) onWaiting(reason)
    lastReason = reason
    await delay(Math.min(pollIntervalMs, leftMs()))
  }
}

/** @param cause explains a health that the nodes' reports do not */
export function clusterText(
  cluster: ClusterHealthView & { readonly outage?: OutageReadiness },
  cause?: string,
): string {
  const { health, nodes } = cluster
  const members = nodes.filter((node) => node.health !== 'left' && node.version !== '')
  const versions = [...Map.groupBy(members, ({ version }) => version)]
  const problems = causeLines(cluster)
  const facts = formatFacts([
    ['cluster', cause === undefined ? healthText(cluster) : `${health} (${cause})`],
    ['incident', incidentLine(cluster)],
    ['nodes', countsText(cluster)],
    ['problems', problems],
    ['versions', versions.map(([version, { length }]) => `${version} on ${length}`).join(', ')],
    ['saved', savedLines(cluster)],
    ['kept', keptLines(nodes)],
    ['prefetches', prefetchLines(nodes)],
    // A registry that is down has its entry among the problems.
    ['registries', upstreamLines(cluster.upstreams.filter(({ state }) => state !== 'down'))],
    ['in an outage', outageLines(cluster.outage, incidentWords(cluster).isFailing)],
    ['problems', problems.length > 0 ? [] : 'none reported'],
  ])
  const rows = nodes
    .filter((node, index) => index < maxRows || (node.health !== 'healthy' && node.health !== 'left'))
    .map((node) => [
      `${node.name}${node.self ? '*' : ''}`,
      stateOf(node),
      node.version || '-',
      node.traffic === null ? '-' : formatSize(node.traffic.savedBytes),
      node.unknownReason === undefined || node.problems.length > 0
        ? node.problems.map(({ code }) => code).join(', ') || '-'
        : unknownReasons[node.unknownReason],
    ])
  const table = formatTable(['node', 'health', 'version', 'saved', 'detail'], rows, {
    wrap: true,
    paint: (cell, column) => (column === 1 ? paints[cell] : undefined),
  })
  const more = nodes.length - rows.length
  return `${facts}\n${table}${more > 0 ? `and ${more} more; --output json lists all nodes\n` : ''}`
}

/** In JSON, a node that is down has the health `unknown`, like one that has only missed the query. */
const stateOf = ({ health, unknownReason }: NodeHealthView) => (unknownReason === 'down' ? 'down' : health)

function healthText({ health, nodes }: ClusterHealthView): string {
  return health === 'unknown' && nodes.some((node) => stateOf(node) === 'down') ? 'degraded' : health
}

function waitingText(cluster: ClusterHealthView): string {
  const outdated = cluster.nodes.filter(({ problems }) =>
    problems.some(({ code }) => code === 'CONFIG_OUTDATED'),
  )
  if (outdated.length === 0) return countsText(cluster)
  return `the new settings are not loaded yet on ${listSome(outdated.map(({ name }) => name))}`
}

function countsText({ health, counts, nodes }: ClusterHealthView): string {
  if (health === 'unknown' && counts.unknown === 0) return 'this node has not joined a cluster'
  const labels: Readonly<Record<string, string>> = { warning: 'with warnings', error: 'with errors' }
  const down = nodes.filter((node) => stateOf(node) === 'down').length
  return Object.entries({ ...counts, unknown: counts.unknown - down, down })
    .filter(([, count]) => count > 0)
    .map(([health, count]) => `${count} ${labels[health] ?? health}`)
    .join(', ')
}

function savedLines({ traffic, counts }: ClusterHealthView): string[] {
  const { savedBytes, registryBytes, since } = traffic
  return [
    `${formatSize(savedBytes)} of registry traffic since ${since.slice(0, 10)}; ${formatSize(registryBytes)} came from registries`,
    `${counts.unknown + counts.left > 0 ? 'nodes that did not report' : 'removed nodes'} are not included`,
  ]
}

function keptLines(nodes: readonly NodeHealthView[]): string[] {
  const all = nodes.flatMap(({ kept }) => kept ?? [])
  const sum = (key: keyof (typeof all)[number]) => formatSize(all.reduce((bytes, one) => bytes + one[key], 0))
  return all.length === 0 ? [] : [`${sum('usedBytes')} of images, in a budget of ${sum('budgetBytes')}`]
}

function prefetchLines(nodes: readonly NodeHealthView[]): string[] {
  const all = nodes.flatMap(({ name, prefetches = [] }) => prefetches.map((state) => ({ name, state })))
  if (all.length === 0) return nodes.some(({ prefetches }) => prefetches) ? ['none'] : []
  return [...Map.groupBy(all, ({ state }) => state)].map(
    ([state, some]) => `${some.length} ${state} on ${listSome([...new Set(some.map(({ name }) => name))])}`,
  )
}
