// An explanation may send requests to the registry, so the page never repeats one by itself. It marks the result as old instead.

import { answer, outageVerdict } from './answer.js'
import { ApiError, getIfSupported, getJson } from './api.js'
import { causesOf, clusterOf } from './causes.js'
import { byId, h, update } from './dom.js'
import { fullNames, namedImages, parseName, unlistedImage } from './image-words.js'
import { searchImages } from './lists.js'
import { shortDigests, timeText } from './words.js'

/** @import { WhereView } from '../../../base/core/ops-view.ts' */
/** @import { ExplainView } from '../../../base/core/activity-view.ts' */
/** @import { Seen } from './live.js' */

/** The page cannot see every change, such as that of a tag in its registry. */
const currentMs = 60_000
const maxChoices = 10
const bypassNote = 'This applies only to nodes whose containerd uses the mirror.'

/** @type {Seen | undefined} */
let seen
/** @type {{ readonly text: string, result?: { readonly name: string, readonly atMs: number, readonly facts: string } } | undefined} */
let latest

/**
 * The facts on the page from which an explanation follows.
 * @param {string} name
 */
function factsOf(name) {
  if (seen === undefined) return ''
  const { status, images } = seen
  const { alive, suspect } = status.members
  return JSON.stringify([
    status.startedAt,
    alive + suspect,
    status.upstreams
      .map(({ registry, state }) => state !== 'up' && state !== 'unknown' && [registry, state])
      .filter(Boolean),
    namedImages(parseName(name), images.items).map((one) => [
      one.digest,
      one.holdersCount,
      one.wholeCount,
      one.withoutRegistry?.reason,
    ]),
  ])
}

/** @param {string} name @param {string} label */
const findButton = (name, label) => h('button.link', { type: 'button', 'data-find': name }, label)

/**
 * Marks the result as old if the cluster has changed since.
 * @param {Seen | undefined} next undefined while the page has no current data
 */
export function checkExplanation(next) {
  seen = next
  const { name = '', atMs = 0, facts } = latest?.result ?? {}
  const hasChanged = seen === undefined || facts !== factsOf(name)
  const isOld = facts !== undefined && (hasChanged || Date.now() - atMs > currentMs)
  const why = hasChanged && seen ? ', and the cluster has changed since' : ''
  byId('answer').classList.toggle('old', isOld)
  update(
    byId('answer-age'),
    isOld
      ? [
          h('b.risk', {}, `This result is from ${timeText(atMs, true)}${why}. `),
          findButton(name, 'Explain again'),
        ]
      : facts !== undefined &&
          h('span.quiet', {}, `Explained at ${timeText(atMs, true)} on ${seen?.status.name}.`),
  )
}

/** The images that the page may show although its list lacks them: those that fail, are being pulled or are not shared. */
function unlistedNames() {
  if (seen === undefined) return []
  const { status, cluster, pulls, outage } = seen
  return [
    ...causesOf(cluster ?? clusterOf(status), String).flatMap(({ failures }) =>
      failures.flatMap(({ images }) => images),
    ),
    ...(pulls?.pulls ?? []).map(({ image }) => image),
    ...(outage?.notReady ?? []).map(({ reference }) => reference),
  ]
}

/** @param {string} text */
async function load(text) {
  const wanted = parseName(text)
  const { items } = await searchImages(wanted.search)
  const matches = namedImages(wanted, [...items, ...unlistedNames().map(unlistedImage)])
  const named = items.filter((image) => matches.includes(image))
  const names = fullNames(wanted, matches)
  if (names.length > 1) {
    const choices = names
      .slice(0, maxChoices)
      .map((name) => h('li', {}, findButton(name, shortDigests(name))))
    return { content: [h('p.verdict', {}, 'Several images have this name.'), h('ul', {}, choices)] }
  }
  const [name = text] = names
  const path = encodeURIComponent(name)
  /** @type {[WhereView, ExplainView | null]} */
  const [where, explained] = await Promise.all([getJson(`where/${path}`), getIfSupported(`explain/${path}`)])
  const content = [
    h('h3', {}, name),
    ...outageVerdict(named, where),
    explained?.outcome === 'bypassed' && h('p.risk', {}, bypassNote),
    ...answer(where, explained),
  ]
  return { name, content }
}

/**
 * Explains a pull. A slower response to an earlier question is dropped.
 * @param {string} text an image or digest, complete or as the page shows it
 */
export async function explain(text) {
  /** @type {typeof latest} */
  const own = { text: text.trim() }
  if (own.text === '') return
  latest = own
  update(byId('answer'), h('p.quiet', {}, 'Loading…'))
  checkExplanation(seen)
  const { name, content } = await load(own.text).catch((error) => {
    const problem = error instanceof ApiError ? error.message : 'No response has arrived. Try again.'
    return { name: undefined, content: [h('p.verdict.warning', {}, problem)] }
  })
  if (latest !== own) return
  if (name !== undefined) own.result = { name, atMs: Date.now(), facts: factsOf(name) }
  update(byId('answer'), content)
  checkExplanation(seen)
}
