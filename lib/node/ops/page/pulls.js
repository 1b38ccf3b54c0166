import { h, s } from './dom.js'
import { counted, percent, shortDigests, sizeText, someOf, withoutDomain } from './words.js'

/** @import { ImagePullView, PullsView } from '../../../base/core/activity-view.ts' */

/**
 * Names the sources of some layers, the largest share first.
 * @param {ImagePullView['layers']} layers
 * @param {string} [domain] the suffix common to all node names
 */
export function sourceText(layers, domain = '') {
  /** @type {Map<string, number>} */
  const shares = new Map()
  for (const { source, from, bytes } of layers) {
    const names = source === 'registry' ? ['the registry'] : from.map((name) => withoutDomain(name, domain))
    for (const name of names) shares.set(name, (shares.get(name) ?? 0) + bytes / names.length)
  }
  if (shares.size > 0) return `from ${someOf([...shares].sort((a, b) => b[1] - a[1]).map(([name]) => name))}`
  if (layers.some(({ source, bytes }) => source === 'peers' && bytes > 0)) return 'from peers'
  return layers.every(({ source }) => source === 'local') ? 'already on the node' : 'waiting'
}

/**
 * Renders one row for each image and node. A row opens to show its layers.
 * @param {PullsView | null} view
 * @param {string} domain the suffix common to all node names
 */
export function pulls(view, domain) {
  const { pulls = [], omitted = 0 } = view ?? {}
  const images = [...Map.groupBy(pulls, ({ image }) => image)].map(([image, group]) =>
    h(
      'article.pull',
      { 'data-key': image },
      h(
        'h3',
        { title: image },
        shortDigests(image),
        h('span.quiet', {}, ` on ${counted(group.length, 'node')}`),
      ),
      group.map((pull) => pullRow(pull, domain)),
    ),
  )
  return omitted === 0
    ? images
    : [...images, h('p.pull.quiet', {}, `${counted(omitted, 'more pull')} not shown.`)]
}

/**
 * @param {ImagePullView} pull
 * @param {string} domain
 */
function pullRow(pull, domain) {
  const { node, layers, bytes, sizeBytes, isWaiting } = pull
  const source = isWaiting
    ? 'waiting for the registry'
    : `${sourceText(layers, domain)}${bytes === sizeBytes ? '; unpacking' : ''}`
  const rows = layers.map((layer) =>
    h(
      'li.row',
      { 'data-key': layer.digest },
      h('code', { title: layer.digest }, layer.digest.slice(7, 19)),
      progress(layer, [layer]),
      h('span', {}, sourceText([layer], domain)),
    ),
  )
  return h(
    'details',
    { 'data-key': node },
    h(
      'summary.row',
      { title: 'Show the layers' },
      h('span.node', {}, withoutDomain(node, domain)),
      progress(pull, layers),
      h(isWaiting ? 'span.risk' : 'span', {}, source),
    ),
    h('ul.layers', { 'aria-label': `Layers on ${node}` }, rows),
  )
}

/**
 * A bar with one colour for each source, and its figures.
 * @param {{ readonly bytes: number, readonly sizeBytes: number | null }} total
 * @param {ImagePullView['layers']} layers
 */
function progress({ bytes, sizeBytes }, layers) {
  let end = 0
  const parts = ['local', 'peers', 'registry'].map((source) => {
    const part = layers.reduce((sum, layer) => sum + (layer.source === source ? layer.bytes : 0), 0)
    const width = sizeBytes === null ? 0 : (100 * part) / sizeBytes
    end += width
    return s(`rect.from-${source}`, { x: `${end - width}%`, width: `${width}%`, height: '100%' })
  })
  const text =
    sizeBytes === null ? sizeText(bytes) : `${percent(bytes, sizeBytes)}\u00a0% of ${sizeText(sizeBytes)}`
  return [s('svg.progress', { 'aria-hidden': 'true' }, parts), h('span', {}, text)]
}
