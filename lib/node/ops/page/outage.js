import { h } from './dom.js'
import { counted, shortDigests, someOf } from './words.js'

/** @import { OutageReadiness } from '../../../base/core/outage-readiness.ts' */

const maxListed = 5

/**
 * Shows how many images in use could start without their registry, and the fixes for the others.
 * @param {OutageReadiness | null} outage
 * @param {boolean} isFailing a pull fails. The count omits images that have never run, so it would read as an all-clear.
 */
export function outageCount(outage, isFailing) {
  if (outage === null || outage.inUse === 0) return null
  const { inUse, ready, unknown, notReady, unreportedNodes = 0, bypassedNodes = [] } = outage
  if (isFailing && notReady.length === 0) return null
  const shown = isFailing ? notReady.length : ready
  const count = [
    h('strong', {}, `${shown.toLocaleString('en')} of ${counted(inUse, 'image')} in use`),
    ` ${isFailing ? 'cannot' : 'can'} start on another node without their registry.`,
    bypassedNodes.length > 0 &&
      h(
        'span.risk',
        {},
        ` No image can be pulled without its registry on ${someOf(bypassedNodes)}, where containerd does not use the mirror.`,
      ),
    unknown > 0 && ` ${counted(unknown, 'is', 'are')} not examined yet.`,
    unreportedNodes > 0 && ` The count may lack the images of ${counted(unreportedNodes, 'node')}.`,
  ]
  if (notReady.length === 0) return h('p', {}, count)
  const rows = notReady
    .slice(0, maxListed)
    .map(({ reference, reason, fix }) =>
      h(
        'li',
        { 'data-key': reference },
        `${shortDigests(reference)} `,
        h('span.risk', {}, reason.replaceAll('-', ' ')),
        h('span.quiet', {}, ` Fix: ${fix}`),
      ),
    )
  const more = notReady.length - rows.length
  return [
    h('p', {}, count),
    h('ul.small', {}, rows, more > 0 ? h('li.quiet', {}, `and ${counted(more, 'more image')}`) : null),
  ]
}
