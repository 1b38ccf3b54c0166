import { answer } from './answer.js'
import { ApiError, getIfSupported, getJson } from './api.js'
import { attention } from './attention.js'
import { causesOf, clusterOf, incidentWords } from './causes.js'
import { byId, h, update } from './dom.js'
import { flock, versionsText } from './flock.js'
import { copiesOf, imageTable, isSingleCopy } from './images.js'
import { finder, isComplete } from './lists.js'
import { follow } from './live.js'
import { orders, prefetches } from './orders.js'
import { outageCount } from './outage.js'
import { pulls } from './pulls.js'
import { headline } from './summary.js'
import { sharesBar, trafficChart } from './traffic.js'
import { upstreamTable } from './upstreams.js'
import { commonDomain, counted, shortDigests, timeText, withoutDomain } from './words.js'

/** @import { ImageView, PeerView, WhereView } from '../../../base/core/ops-view.ts' */
/** @import { ExplainView } from '../../../base/core/activity-view.ts' */
/** @import { Listed } from './lists.js' */
/** @import { Seen } from './live.js' */

const fieldOf = (/** @type {string} */ id) => /** @type {HTMLInputElement} */ (byId(id))
/** @type {ReturnType<typeof finder<PeerView>>} */
const nodeFinder = finder(fieldOf('flock-filter'), 'peers', showLists)
/** @type {ReturnType<typeof finder<ImageView>>} */
const imageFinder = finder(fieldOf('images-filter'), 'images', showLists)
const imagesNode = /** @type {HTMLSelectElement} */ (byId('images-node'))
const query = fieldOf('find-query')
/** Matches the percentages and sizes to emphasize in the headline. */
const figures = /(\d[\d.,]*\u00a0(?:%|[KMGT]?i?B\b))/

/** @type {Seen | undefined} */
let seen

/** @param {Seen} next */
function show(next) {
  seen = next
  const { status, peers, cluster, history, spread } = next
  document.body.classList.remove('lost')
  update(byId('live'), h('span.dot', { 'aria-hidden': 'true' }), `live from ${status.name}`)
  const health = cluster ?? clusterOf(status)
  const { level, nodes, traffic } = headline(status, peers.items, health)
  document.title = `${nodes} Starling`
  byId('headline').className = level
  update(
    byId('headline'),
    h('span.nodes', {}, nodes),
    ' ',
    h(
      'span',
      {},
      traffic.split(figures).map((part, index) => (index % 2 === 0 ? part : h('strong', {}, part))),
    ),
  )
  const domain = commonDomain(peers.items.map(({ name }) => name))
  const causes = causesOf(health, (time) => timeText(time, true))
  byId('attention-part').hidden = causes.length === 0
  update(byId('attention'), attention(causes, domain))
  update(byId('shares'), cluster === null ? null : sharesBar(cluster))
  update(byId('outage'), outageCount(next.outage, incidentWords(health).isFailing))
  showEvents(next)
  update(byId('traffic-title'), `Pull traffic on ${status.name}`)
  update(
    byId('traffic'),
    history === null
      ? h('p.empty', {}, 'No traffic history is available for this node.')
      : trafficChart(history, status.name),
  )
  update(byId('upstreams'), upstreamTable(cluster?.upstreams ?? [], domain))
  const now = [...orders(spread), ...prefetches(status), ...pulls(next.pulls, domain)]
  update(byId('pulls'), now.length === 0 ? h('p.empty', {}, 'No pulls in progress.') : now)
  showLists()
}

/** @param {Seen} seen */
function showEvents({ events, status }) {
  const registries = status.registries.map(({ registry }) => `${registry}/`)
  const lines = events.map(({ id, at, text }) => {
    // Omit registry names to save space.
    const short = registries.reduce((rest, registry) => rest.replaceAll(registry, ''), shortDigests(text))
    return h(
      'li',
      { 'data-key': id, title: text },
      h('time.quiet', {}, timeText(at, true)),
      h('span', {}, short),
    )
  })
  update(
    byId('events'),
    lines.length === 0 ? h('p.empty', {}, 'No events received yet.') : h('ul.events', {}, lines),
  )
}

/** Renders the node and image lists with the current filters. */
function showLists() {
  if (seen === undefined) return
  const nodes = nodeFinder.narrow(seen.peers)
  const part = isComplete(seen.peers) ? '' : partText(seen.peers, 'nodes, unresponsive nodes first')
  update(byId('flock-note'), [versionsText(seen.peers.items), part].join(' ').trim())
  update(byId('flock'), flock(nodes.list.items, seen.cluster, nodes.word))
  const { list, word } = imageFinder.narrow(seen.images)
  const domain = commonDomain(seen.peers.items.map(({ name }) => name))
  showNodesOfImages(seen.images, domain)
  const registries = seen.status.registries.map(({ registry }) => registry)
  update(byId('images'), imageTable(list.items, { word, node: imagesNode.value }, { registries, domain }))
}

/**
 * @param {Listed<unknown>} list
 * @param {string} what
 */
function partText({ total, items }, what) {
  return `Showing ${items.length.toLocaleString('en')} of ${total.toLocaleString('en')} ${what}. Search to find the others.`
}

/**
 * Renders the image count and the per-node filter for single-copy images.
 * @param {Listed<ImageView>} images
 * @param {string} domain the suffix common to all node names
 */
function showNodesOfImages(images, domain) {
  const chosen = imagesNode.value
  // A partial list would give misleading counts.
  const lone = isComplete(images)
    ? Map.groupBy(images.items.filter(isSingleCopy), (image) => copiesOf(image)[0] ?? '')
    : new Map()
  const names = [...lone.keys()].sort((a, b) => a.localeCompare(b, 'en', { numeric: true }))
  update(
    imagesNode,
    h('option', { value: '' }, 'all images'),
    names.map((name) =>
      h(
        'option',
        { value: name, 'data-key': name },
        `only on ${withoutDomain(name, domain)}: ${lone.get(name).length}`,
      ),
    ),
  )
  imagesNode.value = names.includes(chosen) ? chosen : ''
  imagesNode.hidden = names.length === 0
  const single = images.items.filter(isSingleCopy).length
  const note = single === 0 ? 'none with a single copy' : `${single.toLocaleString('en')} with a single copy`
  const whole = images.total === 0 ? '' : `${counted(images.total, 'image')}, ${note}.`
  update(byId('images-note'), isComplete(images) ? whole : partText(images, 'images'))
}

/**
 * @param {number} sinceMs
 * @param {unknown} error
 */
function lost(sinceMs, error) {
  document.body.classList.add('lost')
  const subject = seen === undefined ? 'The node' : seen.status.name
  const gone = `${subject} has not responded since ${timeText(sinceMs, true)}. Check that Starling is running there. This page reconnects automatically.`
  const text = error instanceof ApiError && error.status === 403 ? error.message : gone
  update(byId('live'), h('span.dot', { 'aria-hidden': 'true' }), text)
}

/** @param {string} asked */
async function find(asked) {
  const words = asked.trim()
  if (words === '') return
  const path = encodeURIComponent(words)
  update(byId('answer'), h('p.quiet', {}, 'Loading…'))
  try {
    const [where, explained] = await Promise.all([
      getJson(`where/${path}`),
      getIfSupported(`explain/${path}`),
    ])
    update(
      byId('answer'),
      answer(/** @type {WhereView} */ (where), /** @type {ExplainView | null} */ (explained)),
    )
  } catch (error) {
    const problem = error instanceof ApiError ? error.message : 'The node is not responding.'
    update(byId('answer'), h('p.verdict.warning', {}, problem))
  }
}

// The table has no control, so the keyboard could not scroll it otherwise.
byId('upstreams').tabIndex = 0
imagesNode.addEventListener('change', showLists)
byId('find').addEventListener('submit', (event) => {
  event.preventDefault()
  void find(query.value)
})
byId('images').addEventListener('click', (event) => {
  const button = event.target instanceof Element ? event.target.closest('[data-find]') : null
  if (button === null) return
  query.value = button.getAttribute('data-find') ?? ''
  query.focus()
  void find(query.value)
})

follow(show, lost)
