import { incidentWords } from './causes.js'
import { lostText } from './image-words.js'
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

/** @param {Pick<PeerView, 'state'>} node */
const isUp = ({ state }) => state === 'alive' || state === 'suspect'

/** Matches the time for which the node lists a dead peer as a problem. */
const missedForMs = 43_200_000

/** The nodes report at different times, so the uploads can lag behind the downloads. */
const uploadTolerance = 1.1

/** A node may need this long to learn of all members. */
export const joiningMs = 10_000

/** @param {Pick<StatusView, 'uptimeMs'>} status */
export const isStarting = ({ uptimeMs }) => uptimeMs < joiningMs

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
  if (isStarting(status))
    return {
      level: 'warning',
      nodes: `${status.name} has just started.`,
      traffic: 'Its view of the cluster may be incomplete.',
    }
  const { level, nodes } = nodesHeadline(peers, cluster)
  const { registries, pulls, isFailing } = incidentWords(cluster)
  const lost = lostText(cluster)
  if (level !== 'bad' && registries === '' && !isFailing)
    return lost === ''
      ? { level, nodes, traffic: trafficSentence(cluster) }
      : { level: 'warning', nodes, traffic: lost }
  if (level !== 'bad' && registries === '')
    return { level: 'bad', nodes: pulls, traffic: 'No registry or node is down.' }
  // The nodes' warnings would only repeat the outage.
  const down = level === 'bad' ? `${registries} ${nodes}`.trim() : registries
  return {
    level: level === 'bad' || isFailing ? 'bad' : 'warning',
    nodes: down,
    traffic: `${lost} ${pulls}`.trim(),
  }
}

/**
 * Counts each node once, although the two lists may differ in age and length.
 * @param {readonly PeerView[]} peers
 * @param {ClusterHealthView} cluster
 * @returns {{ readonly level: Level, readonly nodes: string }}
 */
function nodesHeadline(peers, cluster) {
  const listed = new Set(peers.map(({ name }) => name))
  const unlisted = cluster.nodes.filter((node) => !listed.has(node.name) && isUp(node))
  const known = [...withReports(peers, cluster), ...unlisted.map((node) => ({ ...node, report: node }))]
  const up = known.filter(isUp)
  const upNames = new Set(up.map(({ name }) => name))
  const missing = new Set(known.filter(isMissing).map(({ name }) => name)).difference(upNames).size
  const alive = up.length
  const all = alive + missing
  const [healthy = 0, warning = 0, error = 0] = ['healthy', 'warning', 'error'].map(
    (health) => up.filter(({ report }) => report?.health === health).length,
  )
  const unknown = alive - healthy - warning - error
  const states = [
    error > 0 ? `${error}\u00a0with errors` : '',
    warning > 0 && error + missing === 0 ? `${warning}\u00a0with warnings` : '',
    unknown > 0 && (error === 0 || missing === 0) ? `${unknown}\u00a0not reporting` : '',
  ].filter((state) => state !== '')
  if (missing > 0) {
    const count = `${alive.toLocaleString('en')} of ${counted(all, 'node')} ${alive === 1 ? 'is' : 'are'} up`
    return { level: 'bad', nodes: `${[count, ...states].join(', ')}.` }
  }
  const level = error > 0 ? 'bad' : states.length > 0 ? 'warning' : 'good'
  if (states.length === 0 && cluster.lostImages)
    return { level, nodes: `${counted(all, 'node is', 'nodes are')} up.` }
  return { level, nodes: `${counted(all, 'node')}, ${states.join(', ') || 'no problems'}.` }
}

/**
 * Each node keeps its own totals, so the share changes when a node stops. A partial share therefore does not get the headline.
 * The cluster forgets a removed node. Its absence still shows if the nodes have received more from peers than they have uploaded.
 * @param {ClusterHealthView} cluster
 */
function trafficSentence({ traffic: { localBytes, savedBytes, registryBytes, uploadedBytes }, counts }) {
  const all = localBytes + savedBytes + registryBytes
  const absent = counts.unknown + counts.left
  if (absent > 0 || savedBytes > uploadedBytes * uploadTolerance) {
    const saved = savedBytes > 0 ? `Peers saved at least ${sizeText(savedBytes)} of registry traffic. ` : ''
    return `${saved}The totals exclude ${absent > 0 ? `${counted(absent, 'node')} without a report` : 'removed nodes'}.`
  }
  if (all === 0) return 'These nodes have pulled no images yet.'
  if (savedBytes === 0) return `These nodes pulled ${sizeText(all)}, none of it from peers.`
  const share = percent(savedBytes, all)
  return `Peers sent ${share}\u00a0% of these nodes' image data, saving ${sizeText(savedBytes)} of registry traffic.`
}

/**
 * Explains why the page has no current data. Only the command's own response shows that the node is at fault.
 * @param {string} node
 * @param {string} since
 * @param {number | undefined} status of the response, if one has arrived
 * @param {Error} error
 */
export function lostWords(node, since, status, { name, message }) {
  if (status === 502)
    return `${node} has not responded since ${since}. Check that Starling is running there. This page reconnects automatically.`
  if (status !== undefined) return message
  return name === 'TimeoutError'
    ? `No response has arrived since ${since}. Starling may hang on that node, or the connection to it is interrupted. This page keeps trying.`
    : `The connection ended after ${since}. If the dashboard command or its port forwarding has stopped, run it again and open its new link.`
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
  if (isUp({ state })) return false
  // A reinstalled node keeps its name, but has a new identity.
  if (report !== undefined && (report.health === 'left' || report.peerId !== peerId)) return false
  if (report !== undefined && isDown(report)) return true
  return state === 'stalled' || (state === 'dead' && Date.now() - Date.parse(since) < missedForMs)
}
