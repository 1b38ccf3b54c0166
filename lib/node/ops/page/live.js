import { getIfSupported, getJson } from './api.js'
import { loadImages, loadPeers } from './lists.js'
import { isStarting } from './summary.js'

/** @import { ImageView, PeerView, StatusView } from '../../../base/core/ops-view.ts' */
/** @import { ClusterHealthView, EventView, HistoryView, PullsView } from '../../../base/core/activity-view.ts' */

/** @import { OutageReadiness } from '../../../base/core/outage-readiness.ts' */
/** @import { SpreadsView } from '../../../base/core/spread.ts' */
/** @import { Listed } from './lists.js' */

/**
 * @typedef {object} Seen the latest data from the node
 * @property {StatusView} status
 * @property {Listed<PeerView>} peers
 * @property {Listed<ImageView>} images
 * @property {ClusterHealthView | null} cluster
 * @property {OutageReadiness | null} outage
 * @property {HistoryView | null} history
 * @property {PullsView | null} pulls
 * @property {SpreadsView | null} spread
 * @property {readonly EventView[]} events recent events, newest first, without the warnings that the status already lists
 */

const quickMs = 1000
const idleMs = 5000
/** Refresh interval for the lists and the cluster's health. */
const slowMs = 15_000
/** Minimum interval between list refreshes that events trigger. */
const afterEventMs = 2000
/** Debounce delay for bursts of events. */
const gatherMs = 300
const maxEvents = 5

/**
 * Polls the node while the page is visible, and refreshes early when an event arrives.
 * @param {object} page
 * @param {(seen: Seen) => void} page.show
 * @param {(sinceMs: number, error: unknown) => void} page.lost called on failure, with the time of the last response
 * @param {() => void} page.paused called when the page is hidden, and its data begins to age
 */
export function follow({ show, lost, paused }) {
  /** @type {Seen | undefined} */
  let seen
  let heardMs = Date.now()
  let listsMs = Number.NEGATIVE_INFINITY
  let outageMs = Number.NEGATIVE_INFINITY
  /** The node's state at the time of the lists. */
  let listedState = ''
  let hasUpdates = false
  let isLoading = false
  let again = false
  /** @type {EventSource | undefined} */
  let stream
  /** @type {EventView[]} */
  let events = []
  /** @type {ReturnType<typeof setTimeout> | undefined} */
  let timer

  /** @param {number} delayMs */
  const next = (delayMs) => {
    clearTimeout(timer)
    if (!document.hidden) timer = setTimeout(look, delayMs)
  }

  /** The next request then replaces all data. */
  function expire() {
    listsMs = Number.NEGATIVE_INFINITY
    outageMs = Number.NEGATIVE_INFINITY
  }

  async function look() {
    if (isLoading) {
      again = true
      return
    }
    isLoading = true
    again = false
    const result = await load().then(
      (loaded) => ({ loaded }),
      (error) => ({ error }),
    )
    isLoading = false
    // Rendering errors must not be reported as a lost connection.
    try {
      if ('loaded' in result) {
        seen = result.loaded
        heardMs = Date.now()
        if (!document.hidden) listen()
        show(seen)
      } else {
        expire()
        lost(heardMs, result.error)
      }
    } finally {
      if (document.hidden) paused()
      const busy = hasUpdates || seen === undefined || 'error' in result || isBusy(seen)
      next(again ? gatherMs : busy ? quickMs : idleMs)
    }
  }

  /** @returns {Promise<Seen>} */
  async function load() {
    const quick = Promise.all([getJson('status'), getIfSupported('pulls'), getIfSupported('spread')])
    if (seen !== undefined && Date.now() - listsMs < (hasUpdates ? afterEventMs : slowMs)) {
      const [status, pulls, spread] = await quick
      const next = /** @type {Seen} */ ({ ...seen, events, status, pulls, spread })
      hasUpdates ||= stateOf(next) !== listedState || pullsOf(next) !== pullsOf(seen)
      const { startedAt, sharing } = seen.status
      // After a restart of the node or its sharing, the earlier lists would contradict the status.
      if (next.status.startedAt === startedAt && next.status.sharing.active === sharing.active) return next
      expire()
    }
    listsMs = Date.now()
    hasUpdates = false
    const lists = Promise.all([
      loadPeers(),
      loadImages(),
      getIfSupported('cluster'),
      getIfSupported('history'),
      loadOutage(),
    ])
    const [[status, pulls, spread], [peers, images, cluster, history, outage]] = await Promise.all([
      quick,
      lists,
    ])
    const next = /** @type {Seen} */ ({
      status,
      pulls,
      spread,
      peers,
      images,
      cluster,
      history,
      outage,
      events,
    })
    // The node caches its peers' reports for a moment, so they may be older than a change.
    const hasChanged = seen !== undefined && stateOf(next) !== listedState
    hasUpdates ||=
      hasChanged || isStarting(next.status) || (seen !== undefined && pullsOf(next) !== pullsOf(seen))
    if (hasChanged) outageMs = Number.NEGATIVE_INFINITY
    listedState = stateOf(next)
    return next
  }

  /** The count examines every image, so events do not refresh it. Only a node that keeps images knows which are in use. */
  async function loadOutage() {
    if (seen !== undefined && (seen.status.keep === undefined || Date.now() - outageMs < slowMs))
      return seen.outage
    outageMs = Date.now()
    return getIfSupported('outage')
  }

  function listen() {
    if (stream !== undefined && stream.readyState !== EventSource.CLOSED) return
    events = []
    // Replay all buffered events.
    stream = new EventSource('/api/v1/events?after=0')
    stream.addEventListener('message', ({ data }) => {
      /** @type {EventView} */
      const event = JSON.parse(data)
      // Deduplicate, because every retry of a failing pull emits the same text.
      const others = events.filter(({ text }) => text !== event.text)
      if (event.kind !== 'warning') events = [event, ...others].slice(0, maxEvents)
      hasUpdates = true
      next(gatherMs)
    })
    // A broken stream may mean that the node stopped, so poll soon.
    stream.addEventListener('error', () => next(quickMs))
  }

  document.addEventListener('visibilitychange', () => {
    if (document.hidden) {
      clearTimeout(timer)
      stream?.close()
      paused()
    } else void look()
  })
  void look()
}

/**
 * The parts of the status whose change makes the lists outdated. Not every change has an event.
 * @param {Seen} seen
 */
function stateOf({ status: { members, problemDetails } }) {
  const codes = new Set(problemDetails.map(({ code }) => code))
  return [members.alive + members.suspect, members.stalled, members.dead, ...codes].join()
}

/**
 * If a pull begins, waits or ends on any node, the health and the images change with it. Only this node's pulls have events.
 * @param {Seen} seen
 */
const pullsOf = ({ pulls }) =>
  pulls?.pulls.map(({ node, image, isWaiting }) => [node, image, isWaiting]).join()

/** @param {Seen} seen */
function isBusy({ status, pulls, spread }) {
  const isOrdered = spread?.given.some(({ state }) => state === 'running') === true
  const isPrefetching = status.prefetches?.some(({ state }) => state.endsWith('ing')) === true
  return isOrdered || isPrefetching || (status.flights?.length ?? 0) > 0 || (pulls?.pulls.length ?? 0) > 0
}
