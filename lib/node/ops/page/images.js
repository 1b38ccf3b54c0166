import { h, titledTable, unbroken } from './dom.js'
import { counted, shortDigests, someOf, withoutDomain } from './words.js'

/** @import { ImageView } from '../../../base/core/ops-view.ts' */

const maxRows = 50
const maxPips = 6

/**
 * Returns the nodes with a complete copy, or all holders if completeness is unknown.
 * @param {ImageView} image
 */
export const copiesOf = ({ whole, holders }) => whole ?? holders

/**
 * Returns the number of copies, which can exceed the length of the truncated node list.
 * @param {ImageView} image
 */
const countOf = ({ whole, wholeCount, holdersCount }) => wholeCount ?? whole?.length ?? holdersCount

/**
 * Reports whether exactly one node holds the image.
 * @param {ImageView} image
 */
export const isSingleCopy = (image) => copiesOf(image).length === 1

/**
 * Reports whether an image in use could not start in an outage.
 * @param {ImageView} image
 */
const needsFix = ({ inUse, withoutRegistry }) => inUse === true && withoutRegistry?.pullable === false

/**
 * @param {readonly ImageView[]} images
 * @param {{ readonly word: string, readonly node: string }} wanted `node` selects images that only that node holds
 * @param {{ readonly registries: readonly string[], readonly domain: string }} cluster the mirrored registries and the common node name suffix
 */
export function imageTable(images, { word, node }, { registries, domain }) {
  const wanted = word.toLowerCase()
  const found = images
    .filter((image) => node === '' || (isSingleCopy(image) && copiesOf(image)[0] === node))
    .filter(({ reference, digest }) => reference.toLowerCase().includes(wanted) || digest.includes(wanted))
    .toSorted(
      (a, b) =>
        Number(needsFix(b)) - Number(needsFix(a)) ||
        countOf(a) - countOf(b) ||
        a.reference.localeCompare(b.reference, 'en'),
    )
  if (images.length === 0) {
    const whose = registries.length === 0 ? 'a mirrored registry' : someOf(registries)
    return [
      h('p.empty', {}, `No node has an image from ${whose} yet. Images appear here after their first pull.`),
    ]
  }
  if (found.length === 0) {
    return [h('p.empty', {}, 'No matching images.')]
  }
  const rows = found.slice(0, maxRows).map((image) => row(image, domain))
  const more = found.length - maxRows
  return [
    titledTable('table.images', ['Image', 'Copies', 'Nodes'], rows),
    more > 0
      ? h('p.quiet', {}, `and ${counted(more, 'more image')}. Search by name to narrow the list.`)
      : null,
  ]
}

/**
 * @param {ImageView} image
 * @param {string} domain the suffix common to all node names
 */
function row(image, domain) {
  const { reference, registry, digest, withoutRegistry } = image
  const copies = copiesOf(image).map((node) => withoutDomain(node, domain))
  const name = reference.startsWith(`${registry}/`) ? reference.slice(registry.length + 1) : reference
  const [only] = copies
  return h(
    'tr',
    { 'data-key': `${reference} ${digest}` },
    h(
      'th',
      { scope: 'row' },
      h(
        'button.link',
        { type: 'button', 'data-find': reference, title: `Explain a pull of ${digest}` },
        shortDigests(name),
      ),
      ' ',
      h('span.quiet.small.beside', {}, registry),
    ),
    h(
      'td.number',
      {},
      h(
        'span.pips',
        { 'aria-hidden': 'true' },
        copies.slice(0, maxPips).map(() => h('i')),
      ),
      ` ${countOf(image).toLocaleString('en')}`,
    ),
    h(
      'td',
      {},
      copies.length === 0 ? 'no complete copy' : unbroken(someOf(copies, 4, countOf(image))),
      copies.length === 1 ? [' ', h('span.risk', {}, `only on ${only}`)] : null,
      withoutRegistry?.pullable === false
        ? [
            ' ',
            h(
              'span.risk',
              { title: withoutRegistry.detail },
              `needs its registry: ${withoutRegistry.neededAtStartup ? 'needed at startup' : withoutRegistry.reason.replaceAll('-', ' ')}`,
            ),
          ]
        : null,
      needsFix(image) ? h('div.quiet.small', {}, `In use. Fix: ${withoutRegistry?.remedy}`) : null,
    ),
  )
}
