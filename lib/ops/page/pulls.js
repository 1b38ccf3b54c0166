import { h, s } from './dom.js'
import { percent, sizeText } from './words.js'

/** @import { FlightView } from '../../core/ops-view.ts' */
/** @import { TransfersView } from '../../core/activity-view.ts' */

/**
 * @typedef {object} Branch a downloading node and its followers
 * @property {string} node
 * @property {number} reachedBytes
 * @property {Branch[]} followers
 */

/**
 * Builds the distribution tree of a shared download from this node's view.
 * @param {FlightView} flight
 * @param {FlightView | undefined} own this node's participation, which the steward may not have recorded yet
 * @param {string} self name of this node
 * @returns {Branch[]}
 */
function branchesOf({ tree }, own, self) {
  const above = new Map(tree.map(({ node, parent }) => [node, parent]))
  /** @type {Map<string, Branch>} */
  const branches = new Map(
    tree.map(({ node, reachedBytes }) => [node, { node, reachedBytes, followers: [] }]),
  )
  if (own !== undefined && !branches.has(self)) {
    const source = own.role === 'follow' ? (own.parent ?? own.leader) : null
    if (source !== null && !branches.has(source)) {
      branches.set(source, { node: source, reachedBytes: Number.NaN, followers: [] })
    }
    branches.set(self, { node: self, reachedBytes: own.reachedBytes, followers: [] })
    above.set(self, source)
  }
  const roots = []
  for (const branch of branches.values()) {
    const source = branches.get(above.get(branch.node) ?? '')
    if (source === undefined || source === branch) roots.push(branch)
    else source.followers.push(branch)
  }
  return roots
}

/**
 * Returns one entry per downloading blob. A node can report a flight twice, as a participant and as its steward.
 * @param {readonly FlightView[]} flights
 * @param {string} self name of this node
 * @returns {{ readonly flight: FlightView, readonly branches: Branch[] }[]}
 */
export function downloadsOf(flights, self) {
  const open = flights.filter(({ state }) => state === 'open' || state === 'absent')
  const blobs = Map.groupBy(open, ({ registry, digest }) => `${registry} ${digest}`)
  return [...blobs.values()].flatMap((same) => {
    const flight = same.reduce((best, next) => (next.tree.length > best.tree.length ? next : best))
    const own = same.find(({ role }) => role !== 'steward')
    const isAwaited = own === undefined && flight.leader === null && flight.reachedBytes === 0
    const isFinished = [own ?? flight, ...flight.tree].every(
      ({ reachedBytes }) => reachedBytes === flight.sizeBytes,
    )
    return isAwaited || isFinished ? [] : [{ flight, branches: branchesOf(flight, own, self) }]
  })
}

/**
 * Renders shared downloads as trees, followed by this node's other active transfers.
 * @param {readonly FlightView[]} flights
 * @param {TransfersView | null} transfers
 * @param {string} self name of this node
 */
export function pulls(flights, transfers, self) {
  const open = downloadsOf(flights, self)
  const { running, recent } = transfers ?? { running: [], recent: [] }
  const flightDigests = new Set(open.map(({ flight }) => flight.digest))
  const names = new Map([...recent, ...running].map(({ target, repository }) => [target, repository]))
  const single = running.filter(({ target }) => !flightDigests.has(target))
  return [
    ...open.map(({ flight, branches }) => {
      const { digest, sizeBytes, savedBytes, registry, participants } = flight
      const what = names.get(digest) ?? 'Unknown image'
      const size = sizeBytes === null ? '' : ` of ${sizeText(sizeBytes)}`
      const shared = participants > 1 ? `shared by ${participants} nodes` : ''
      const saved = savedBytes > 0 ? `${sizeText(savedBytes)} of registry traffic saved` : ''
      const notes = [shared, saved].filter((note) => note !== '').join(', ')
      return h(
        'article.pull',
        { 'data-key': digest },
        h(
          'h3',
          { title: digest },
          `${what}, blob${size}`,
          h('span.quiet', {}, notes === '' ? null : ` ${notes}`),
        ),
        h('ul.tree', {}, h('li.source', {}, registry, branchList(branches, sizeBytes))),
      )
    }),
    ...single.map((transfer) => {
      const { id, repository, target, from, bytes, sizeBytes, client } = transfer
      const source =
        from.length > 0 ? from.join(', ') : transfer.source === 'local' ? self : transfer.registry
      return h(
        'article.pull',
        { 'data-key': `transfer ${id}` },
        h('h3', { title: target }, repository),
        h(
          'ul.tree',
          {},
          h(
            'li.source',
            {},
            source,
            branchList([{ node: client ?? self, reachedBytes: bytes, followers: [] }], sizeBytes),
          ),
        ),
      )
    }),
  ]
}

/**
 * @param {readonly Branch[]} branches
 * @param {number | null} sizeBytes
 * @returns {Element | null}
 */
function branchList(branches, sizeBytes) {
  if (branches.length === 0) return null
  return h(
    'ul',
    {},
    branches.map(({ node, reachedBytes, followers }) => {
      const share =
        sizeBytes === null || Number.isNaN(reachedBytes) ? undefined : percent(reachedBytes, sizeBytes)
      return h(
        'li',
        { 'data-key': node },
        h('span.node', {}, node),
        ' ',
        share === undefined
          ? null
          : [
              s('svg.progress', { 'aria-hidden': 'true' }, s('rect', { width: `${share}%`, height: '100%' })),
              h('span.quiet', {}, `${share}\u00a0%`),
            ],
        branchList(followers, sizeBytes),
      )
    }),
  )
}
