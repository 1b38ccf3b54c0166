import { incidentWords } from './causes.js'
import { counted, percent, sizeText } from './words.js'

/** @import { PeerView, StatusView } from '../../../base/core/ops-view.ts' */
/** @import { ClusterHealthView, NodeHealthView } from '../../../base/core/activity-view.ts' */

/**
 * @typedef {Pick<PeerView, 'name' | 'peerId' | 'self' | 'state' | 'version' | 'zone'> & Partial<PeerView>
 *   & { readonly report?: NodeHealthView | undefined }} ReportedPeer
 */

/** @typedef {'good' | 'warning' | 'bad'} Level */

/** @param {NodeHealthView} node */
const isDown = ({ unknownReason }) => unknownReason === 'down'

/** Matches the time for which the node lists a dead peer as a problem. */
const missedForMs = 43_200_000

/**
 * Two short lines, which count instead of naming: what is down, and whether pulls work or else the saved traffic.
 * @param {StatusView} status
 * @param {readonly PeerView[]} peers
 * @param {ClusterHealthView} cluster
 * @returns {{ readonly level: Level, readonly nodes: string, readonly traffic: string }}
 */
export function headline(status, peers, cluster) {
  if (!status.sharing.active)
    return {
      level: 'bad',
      nodes: `${status.name} is not sharing images:`,
      traffic: `${status.sharing.reason}.`,
    }
  const { level, nodes } = nodesHeadline(status, peers, cluster)
  const { registries, pulls, isFailing } = incidentWords(cluster)
  if (level !== 'bad' && registries === '' && !isFailing)
    return { level, nodes, traffic: trafficSentence(cluster.traffic) }
  if (level !== 'bad' && registries === '')
    return { level: 'bad', nodes: pulls, traffic: 'No registry or node is down.' }
  // The nodes' warnings would only repeat the outage.
  const down = level === 'bad' ? `${registries} ${nodes}`.trim() : registries
  return { level: level === 'bad' || isFailing ? 'bad' : 'warning', nodes: down, traffic: pulls }
}

/**
 * @param {StatusView} status
 * @param {readonly PeerView[]} peers
 * @param {ClusterHealthView} cluster
 * @returns {{ readonly level: Level, readonly nodes: string }}
 */
function nodesHeadline(status, peers, cluster) {
  const alive = status.members.alive + status.members.suspect
  const missing = withReports(peers, cluster).filter(isMissing).length
  const all = alive + missing
  const { healthy, warning, error } = cluster.counts
  const unknown = alive - healthy - warning - error
  const states = [
    error > 0 ? `${error}\u00a0with errors` : '',
    warning > 0 && error + missing === 0 ? `${warning}\u00a0with warnings` : '',
    unknown > 0 && (error === 0 || missing === 0) ? `${unknown}\u00a0not reporting` : '',
  ].filter((state) => state !== '')
  if (missing > 0) {
    const up = `${alive.toLocaleString('en')} of ${counted(all, 'node')} ${alive === 1 ? 'is' : 'are'} up`
    return { level: 'bad', nodes: `${[up, ...states].join(', ')}.` }
  }
  const level = error > 0 ? 'bad' : states.length > 0 ? 'warning' : 'good'
  return { level, nodes: `${counted(all, 'node')}, ${states.join(', ') || 'no problems'}.` }
}

/** @param {ClusterHealthView['traffic']} traffic */
function trafficSentence({ localBytes, savedBytes, registryBytes }) {
  const all = localBytes + savedBytes + registryBytes
  if (all === 0) return 'No images were pulled yet.'
  if (savedBytes === 0) return `Nodes pulled ${sizeText(all)}, none of it from peers.`
  const share = percent(savedBytes, all)
  return `${share}\u00a0% of image data came from peers, saving ${sizeText(savedBytes)} of registry traffic.`
}

/**
 * Joins the members with their health, and adds the missing nodes that are not members.
 * @param {readonly PeerView[]} peers
 * @param {ClusterHealthView | null} cluster
 * @returns {ReportedPeer[]}
 */
export function withReports(peers, cluster) {
  const reports = new Map(cluster?.nodes.map((node) => [node.name, node]))
  const names = new Set(peers.map(({ name }) => name))
  const absent = cluster?.nodes.filter((node) => isDown(node) && !names.has(node.name)) ?? []
  return [...peers, ...absent].map((peer) => ({ ...peer, report: reports.get(peer.name) }))
}

/**
 * Reports whether a node is down but still expected. The member list can be more recent than the health report.
 * @param {ReportedPeer} peer
 */
export function isMissing({ peerId, state, since = '', report }) {
  if (state === 'alive' || state === 'suspect') return false
  // A reinstalled node keeps its name, but has a new identity.
  if (report !== undefined && (report.health === 'left' || report.peerId !== peerId)) return false
  if (report !== undefined && isDown(report)) return true
  return state === 'stalled' || (state === 'dead' && Date.now() - Date.parse(since) < missedForMs)
}
