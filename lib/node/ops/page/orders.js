import { h, s } from './dom.js'
import { counted, percent, someOf } from './words.js'

/** @import { StatusView } from '../../../base/core/ops-view.ts' */
/** @import { SpreadsView } from '../../../base/core/spread.ts' */

/**
 * Renders running pre-pull jobs: progress per node for jobs started here, and per image for the others.
 * @param {SpreadsView | null} spread
 */
export function orders(spread) {
  const { given, fetching } = spread ?? { given: [], fetching: [] }
  const own = given.filter(({ state }) => state === 'running')
  const ownIds = new Set(own.map(({ id }) => id))
  return [
    ...own.map(({ id, images, nodes }) => {
      const done = nodes.filter(({ state }) => state === 'done').length
      const rows = nodes.filter(({ state }) => state !== 'done' && state !== 'waiting')
      const title = `Pre-pulling ${namesOf(images)} on ${counted(nodes.length, 'node')}`
      return article(id, title, `started on this node, ${done} done`, rows)
    }),
    ...fetching
      .filter(({ id, images }) => !ownIds.has(id) && images.some(({ state }) => state !== 'done'))
      .map(({ id, by, images }) => article(id, namesOf(images), `pre-pull started by ${by}`, images)),
  ]
}

/**
 * Renders this node's prefetches, grouped by their workload.
 * @param {StatusView} status
 */
export function prefetches({ name, prefetches: all = [] }) {
  return [...new Set(all.map(({ workload }) => workload))].map((workload) => {
    const rows = all
      .filter((one) => one.workload === workload)
      .map((one) => ({
        ...one,
        name: one.reference.replace(/^[^/]*\/|(?<=@sha256:.{12}).*/g, ''),
        state: one.state === 'unpacking' ? 'pulling' : one.state,
      }))
    return article(workload, `Prefetching for ${workload}`, `on ${name}`, rows)
  })
}

/** @param {readonly { readonly name: string }[]} images */
const namesOf = (images) => someOf(images.map(({ name }) => name.slice(name.indexOf('/') + 1)))

/**
 * @param {string} id
 * @param {string} title
 * @param {string} note
 * @param {readonly { name: string, state: string, bytes: number, sizeBytes?: number | null, reason?: string | null }[]} rows
 */
function article(id, title, note, rows) {
  const lines = rows.map(({ name, state, bytes, sizeBytes, reason }) => {
    const share = sizeBytes === undefined || sizeBytes === null ? undefined : percent(bytes, sizeBytes)
    const isPulled = state === 'pulling' && share !== undefined
    return h(
      'li',
      { 'data-key': name },
      h('span.node', {}, name),
      ' ',
      isPulled
        ? s('svg.progress', { 'aria-hidden': 'true' }, s('rect', { width: `${share}%`, height: '100%' }))
        : null,
      h('span.quiet', {}, isPulled ? `${share}\u00a0%` : (reason ?? state)),
    )
  })
  const heading = h('h3', {}, title, h('span.quiet', {}, ` ${note}`))
  return h('article.pull', { 'data-key': `order ${id}` }, heading, h('ul.tree', {}, lines))
}
