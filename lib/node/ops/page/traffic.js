import { h, s, titledTable } from './dom.js'
import { percent, sizeText, someOf, timeText } from './words.js'

/** @import { ClusterHealthView, HistoryView, TrafficView } from '../../../base/core/activity-view.ts' */

/** Traffic sources and their labels, in drawing order. */
const sources = /** @type {const} */ ([
  ['neighbours', 'from peers'],
  ['here', 'already on the node'],
  ['upstream', 'from the registry'],
])
const minColumns = 15
const maxColumns = 72

/** @param {Omit<TrafficView, 'given'>} traffic */
const sum = ({ here, neighbours, upstream }) => here + neighbours + upstream

/** @param {readonly Omit<TrafficView, 'given'>[]} parts */
function totalOf(parts) {
  const total = { here: 0, neighbours: 0, upstream: 0 }
  for (const part of parts) for (const [source] of sources) total[source] += part[source]
  return total
}

/**
 * Renders the cluster's traffic totals as a stacked bar.
 * @param {ClusterHealthView} cluster
 */
export function sharesBar({ traffic, nodes }) {
  const bytes = { here: traffic.localBytes, neighbours: traffic.savedBytes, upstream: traffic.registryBytes }
  const all = sum(bytes)
  if (all === 0) return null
  let x = 0
  const parts = sources.filter(([source]) => bytes[source] > 0)
  const bars = parts.map(([source]) => {
    const width = (100 * bytes[source]) / all
    x += width
    return s(`rect.${source}`, { x: `${x - width}%`, width: `${width}%`, height: '100%' })
  })
  const legend = parts.map(([source, words]) =>
    h(
      'li',
      {},
      h(`span.swatch.${source}`, { 'aria-hidden': 'true' }),
      h('b', {}, sizeText(bytes[source])),
      ` ${words}`,
      h('span.quiet', {}, ` ${percent(bytes[source], all)}\u00a0%`),
    ),
  )
  const since = new Date(traffic.since).toLocaleDateString('en-GB', { dateStyle: 'medium' })
  const absent = nodes.filter((node) => node.traffic === null).map(({ name }) => name)
  legend.push(h('li.quiet', {}, `on the current nodes, since ${since}`))
  if (absent.length > 0) legend.push(h('li.risk', {}, `partial: without ${someOf(absent)}`))
  return h(
    'figure.shares',
    {},
    s('svg', { 'aria-hidden': 'true' }, bars),
    h('figcaption', {}, h('ul.legend', {}, legend)),
  )
}

/**
 * Aggregates the history slots into at most `maxColumns` columns.
 * @param {HistoryView} history
 */
function columnsOf({ slots, stepMs }) {
  const size = Math.ceil(slots.length / maxColumns)
  const columns = []
  for (let end = slots.length; end > 0; end -= size) {
    const part = slots.slice(Math.max(0, end - size), end)
    columns.unshift({ at: part[0]?.at ?? '', ...totalOf(part) })
  }
  return { columns, columnMs: size * stepMs }
}

/**
 * Renders a node's pull history as a chart and an equivalent table.
 * @param {HistoryView} history
 * @param {string} name of the node
 */
export function trafficChart(history, name) {
  const { columns, columnMs } = columnsOf(history)
  const most = Math.max(...columns.map(sum), 0)
  const first = columns[0]
  if (first === undefined || most === 0) {
    return [h('p.empty', {}, `No recent pulls on ${name}.`)]
  }
  const count = Math.max(minColumns, columns.length)
  const step = 100 / count
  const bars = columns.flatMap((column, index) => {
    const x = (count - columns.length + index) * step
    let y = 100
    return sources
      .filter(([source]) => column[source] > 0)
      .toReversed()
      .map(([source, words]) => {
        const height = (100 * column[source]) / most
        y -= height
        const place = { x: `${x + step * 0.1}%`, y: `${y}%`, width: `${step * 0.8}%`, height: `${height}%` }
        const title = `${timeText(column.at)}: ${sizeText(column[source])} ${words}`
        return s(`rect.${source}`, place, s('title', {}, title))
      })
  })
  const total = totalOf(columns)
  const summary = sources.map(([source, words]) => `${sizeText(total[source])} ${words}`).join(', ')
  const startMs = Date.parse(columns.at(-1)?.at ?? '') - (count - 1) * columnMs
  return [
    h(
      'figure.chart',
      {},
      h('div.scale', { 'aria-hidden': 'true' }, h('span', {}, sizeText(most)), h('span', {}, '0')),
      s(
        'svg',
        { role: 'img', 'aria-label': `Pulled by ${name} since ${timeText(first.at)}: ${summary}` },
        bars,
      ),
      h('div.times', { 'aria-hidden': 'true' }, h('span', {}, timeText(startMs)), h('span', {}, 'now')),
    ),
    h(
      'details',
      { 'data-key': 'traffic-table' },
      h('summary', {}, 'Show as a table'),
      h('div.scroll', { tabindex: 0, role: 'region', 'aria-label': 'Traffic as a table' }, table(columns)),
    ),
  ]
}

/** @param {ReturnType<typeof columnsOf>['columns']} columns */
function table(columns) {
  const rows = columns
    .filter((column) => sum(column) > 0)
    .toReversed()
    .map((column) =>
      h(
        'tr',
        {},
        h('th', { scope: 'row' }, timeText(column.at)),
        sources.map(([source]) => h('td.number', {}, sizeText(column[source]))),
      ),
    )
  return titledTable('table', ['time', ...sources.map(([, words]) => words)], rows)
}
