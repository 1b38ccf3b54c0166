import { h } from './dom.js'
import { isMissing, withReports } from './summary.js'
import { commonDomain, counted, sizeText, someOf, withoutDomain } from './words.js'

/** @import { PeerView } from '../../../base/core/ops-view.ts' */
/** @import { ClusterHealthView } from '../../../base/core/activity-view.ts' */
/** @import { ReportedPeer } from './summary.js' */

/** Larger clusters are drawn as dots instead of tiles. */
const maxTiles = 48
const maxDots = 5000
const levelOrder = ['bad', 'unknown', 'warning', 'good', 'left']

/** @type {Readonly<Record<string, string>>} */
const stateWords = {
  alive: 'up',
  suspect: 'suspected of failure',
  stalled: 'not responding',
  dead: 'down',
  left: 'left the cluster',
}

/**
 * Renders the nodes by zone, with those that need attention first.
 * @param {readonly PeerView[]} peers
 * @param {ClusterHealthView | null} cluster
 * @param {string} wanted the search text
 */
export function flock(peers, cluster, wanted) {
  const word = wanted.trim().toLowerCase()
  const found = withReports(peers, cluster).filter(
    (peer) => word === '' || describe(peer).toLowerCase().includes(word),
  )
  if (found.length === 0) {
    return [
      h(
        'p.empty',
        {},
        word === '' ? 'This node has no peers because it is not sharing images.' : 'No matching nodes.',
      ),
    ]
  }
  const domain = commonDomain(peers.map(({ name }) => name))
  const zones = [...Map.groupBy(found, ({ zone }) => zone)].sort(([a], [b]) =>
    a.localeCompare(b, 'en', { numeric: true }),
  )
  return zones.map(([zone, members]) => {
    const sorted = members.toSorted((a, b) => levelOrder.indexOf(levelOf(a)) - levelOrder.indexOf(levelOf(b)))
    const few = found.length <= maxTiles
    return h(
      'section.zone',
      { 'data-key': `zone ${zone}` },
      zones.length === 1 && zone === ''
        ? null
        : h('h3', {}, zone === '' ? 'no zone' : zone, h('span.quiet', {}, ` ${tally(members)}`)),
      few
        ? h(
            'ul.tiles',
            {},
            sorted.map((peer) => tile(peer, domain)),
          )
        : dots(sorted, zone),
    )
  })
}

/** @param {ReportedPeer} peer */
function describe({ name, zone, version, state, role, report }) {
  const codes = report?.problems.map(({ code }) => code) ?? []
  return [name, zone, version, state, stateWords[state], role, report?.health, ...codes].join(' ')
}

/** @param {ReportedPeer} peer */
function levelOf(peer) {
  const health = peer.report?.health
  if (isMissing(peer)) return 'bad'
  if (peer.state === 'dead' || peer.state === 'left') return 'left'
  if (health === 'error') return 'bad'
  if (health === 'warning' || peer.quarantine !== undefined) return 'warning'
  return health === 'healthy' ? 'good' : 'unknown'
}

/** @param {readonly ReportedPeer[]} members */
function tally(members) {
  const missing = members.filter(isMissing).length
  return missing === 0
    ? counted(members.length, 'node')
    : `${counted(members.length, 'node')}, ${missing} down`
}

/**
 * @param {ReportedPeer} peer
 * @param {string} domain the suffix common to all node names
 */
function tile(peer, domain) {
  const { name, state, self, version, role, quarantine, report } = peer
  const { uploadedBytes = 0, uploadBytesPerSecond = 0 } = report?.traffic ?? {}
  const level = levelOf(peer)
  const facts = [
    quarantine !== undefined
      ? 'quarantined for corrupt data'
      : state === 'alive'
        ? ''
        : stateWords[level === 'left' ? 'left' : state === 'left' ? 'dead' : state],
    level === 'unknown' || isMissing(peer) ? 'health unknown' : '',
    level === 'good' && state === 'alive' ? 'healthy' : '',
    self ? 'this node' : '',
    role === 'server' ? 'server' : '',
    uploadedBytes > 0 ? `served ${sizeText(uploadedBytes)}` : '',
    uploadBytesPerSecond > 0 ? `serving ${sizeText(uploadBytesPerSecond)}/s` : '',
  ].filter((fact) => fact !== '')
  return h(
    `li.tile.${level}`,
    { 'data-key': peer.peerId || name },
    h('span.mark', { 'aria-hidden': 'true' }),
    h('b', { title: name }, withoutDomain(name, domain)),
    h('span.quiet.small', {}, version),
    report?.problems.map(({ code, message }) => h('code.facts', { title: message }, code)),
    h('span.facts', {}, facts.join(', ')),
  )
}

/**
 * @param {readonly ReportedPeer[]} members
 * @param {string} zone
 */
function dots(members, zone) {
  const missing = members.filter(isMissing).map(({ name }) => name)
  const shown = members.slice(0, maxDots)
  return [
    missing.length === 0 ? null : h('p.missing', {}, `Not responding: ${someOf(missing, 12)}.`),
    h(
      'div.dots',
      { role: 'img', 'aria-label': `${zone === '' ? 'all' : zone}: ${tally(members)}` },
      shown.map((peer) => h(`i.${levelOf(peer)}`, { title: peer.name })),
    ),
  ]
}

/**
 * Summarizes the versions of live nodes. Returns an empty string if they are all the same.
 * @param {readonly PeerView[]} peers
 */
export function versionsText(peers) {
  const live = peers.filter(({ state }) => state === 'alive')
  const versions = [...Map.groupBy(live, ({ version }) => version)].sort(
    ([, a], [, b]) => b.length - a.length,
  )
  if (versions.length < 2) return ''
  return `Mixed versions: ${versions.map(([version, members]) => `${version} on ${members.length}`).join(', ')}.`
}
