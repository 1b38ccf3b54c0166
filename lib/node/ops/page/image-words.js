// The dashboard, `starling images` and `starling status` describe images with this module.

import { counted, shortDigests } from './words.js'

/** @import { ClusterHealthView } from '../../../base/core/activity-view.ts' */
/** @import { ImageView } from '../../../base/core/ops-view.ts' */

/**
 * Whether an image can start on another node while its registry is down.
 * @param {Pick<ImageView, 'withoutRegistry'>} image
 * @returns {{ readonly answer: 'yes' | 'no' | 'unknown', readonly note: string }} the note is a condition, an obstacle's code, or empty
 */
export function outageAnswer({ withoutRegistry }) {
  if (withoutRegistry === undefined) return { answer: 'unknown', note: '' }
  const { pullable, reason, neededAtStartup } = withoutRegistry
  if (!pullable) return { answer: 'no', note: neededAtStartup ? 'needed-at-startup' : reason }
  if (reason === 'namespaces') return { answer: 'yes', note: 'its namespaces, in an outage' }
  return { answer: 'yes', note: reason === 'public-during-outage' ? 'in an outage' : '' }
}

/**
 * Counts complete copies, or all holders if completeness is unknown. The list of their names may be truncated.
 * @param {ImageView} image
 */
export const copyCount = ({ whole, wholeCount, holdersCount }) => wholeCount ?? whole?.length ?? holdersCount

/**
 * Counts the images, and those that are at risk. The loss of a last copy never improves it.
 * @param {readonly ImageView[]} images
 */
export function copiesNote(images) {
  const lost = images.filter(({ lastHolders }) => lastHolders).length
  const [none = 0, single = 0] = [0, 1].map(
    (count) => images.filter((one) => copyCount(one) === count).length,
  )
  const risks = Object.entries({
    'without a live holder': lost,
    'without a complete copy': none - lost,
    'with a single copy': single,
  }).flatMap(([risk, count]) => (count > 0 ? `${count.toLocaleString('en')} ${risk}` : []))
  return `${counted(images.length, 'image')}, ${risks.join(', ') || 'none with a single copy'}.`
}

/** @param {ClusterHealthView} cluster */
export const lostText = ({ lostImages = 0 }) =>
  lostImages === 0 ? '' : `${counted(lostImages, 'image has', 'images have')} no live holder.`

/**
 * The name in the dashboard's table, which shows the registry separately.
 * @param {ImageView} image
 */
export const shownName = ({ reference, registry }) => shortDigests(reference.replace(`${registry}/`, ''))

/**
 * Splits a name as a user types it or copies it from the page. There, a digest is short, and the registry is absent or follows the name.
 * @param {string} text
 */
export function parseName(text) {
  const [first = '', registry] = text.trim().split(/\s+/)
  const [, start = '', digest = ''] = /^(.*?)(?:(?:^|@)(sha256:[0-9a-f]{12,64}))?$/.exec(first) ?? []
  const [, path = '', tag = 'latest'] = /^(.*?)(?::([^/:]*))?$/.exec(start) ?? []
  const name = (registry ? `${registry}/${path}` : path).replace(
    /^(?:index|registry-1)\.(?=docker\.io\/)/,
    '',
  )
  return { name, tag, digest, search: digest || `${name.replace(/^docker\.io\//, '')}:${tag}`.slice(-200) }
}

/** @typedef {Pick<ImageView, 'reference' | 'registry' | 'repository' | 'tag'> & { readonly digest: string }} NamedImage */

/**
 * An image that the page shows only by its complete name, because no node may have it.
 * @param {string} reference
 * @returns {NamedImage}
 */
export function unlistedImage(reference) {
  const { name, tag, digest } = parseName(reference)
  const [registry = '', ...path] = name.split('/')
  return { reference, registry, repository: path.join('/'), tag: digest === '' ? tag : '', digest }
}

/**
 * The listed images that a name stands for. As for a pod, a name without a registry means Docker Hub, unless only other registries
 * have it.
 * @template {NamedImage} T
 * @param {ReturnType<typeof parseName>} wanted
 * @param {readonly T[]} images
 */
export function namedImages({ name, tag, digest }, images) {
  const builds = images.filter((image) =>
    digest === '' ? image.tag === tag : image.digest.startsWith(digest),
  )
  if (name === '') return builds
  const onHub = name.replace(/^docker\.io\//, '')
  const full = [name, `docker.io/${onHub.includes('/') ? '' : 'library/'}${onHub}`]
  const exact = builds.filter(({ registry, repository }) => full.includes(`${registry}/${repository}`))
  return exact.length > 0 ? exact : builds.filter(({ repository }) => repository === name)
}

/**
 * The complete names for which a node can explain a pull of these images. Several mean that the user must choose.
 * @param {ReturnType<typeof parseName>} wanted
 * @param {readonly NamedImage[]} named
 */
export function fullNames({ name, digest }, named) {
  const nameOf = (/** @type {NamedImage} */ image) => {
    if (digest === '') return image.reference
    return name === '' ? image.digest : `${image.registry}/${image.repository}@${image.digest}`
  }
  return [...new Set(named.map(nameOf))]
}
