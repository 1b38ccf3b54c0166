import { advice } from '../../base/core/advice.ts'
import type { OutageReadiness } from '../../base/core/outage-readiness.ts'
import { formatTable, listSome } from './output.ts'

/**
 * The lines of `status` about the images that can start in an outage.
 * @param isFailing whether any pull is failing now. The count of ready images is then not shown: it omits images that have never run,
 * so it could suggest that no pull fails.
 */
export function outageLines(outage: OutageReadiness | undefined, isFailing: boolean): string[] {
  if (outage === undefined) return []
  const { inUse, ready, unknown, notReady, unreportedNodes = 0, bypassedNodes = [] } = outage
  const [fix, ...others] = new Set(notReady.map((one) => one.fix))
  const start = 'start on another node without their registry'
  const cannot = isFailing ? `of ${inUse} images in use cannot ${start}` : 'cannot'
  return [
    inUse > 0 && !isFailing && `${ready} of ${inUse} images in use can ${start}`,
    notReady.length > 0 &&
      `${notReady.length} ${cannot}; ${others.length === 0 ? fix : 'the command images lists the fixes'}`,
    bypassedNodes.length > 0 &&
      `no image can be pulled on ${listSome(bypassedNodes)}, where containerd does not use the mirror`,
    unknown > 0 && `${unknown} not examined yet`,
    unreportedNodes > 0 &&
      `the count may lack the unshared images of ${unreportedNodes} older or unresponsive nodes`,
    ...newNodeLines(outage),
  ].filter((line) => line !== false)
}

function newNodeLines({ neededAtStartup, bootEntry }: OutageReadiness): string[] {
  if (bootEntry === undefined)
    return neededAtStartup > 0
      ? [`a new node also needs the archive of ${advice.plugin('export --output starling.tar')}`]
      : []
  const { notReady, obstacle } = bootEntry
  if (notReady.length === 0 && obstacle === undefined)
    return ["a new node with the boot entry gets Starling's own images from peers"]
  const images = notReady
    .filter(({ reason }) => reason !== 'boot-entry')
    .map(({ reference, reason, fix }) =>
      reason === 'one-holder'
        ? `a new node needs ${reference}, which only one node has: ${fix}`
        : `a new node needs ${reference}, which peers cannot serve (${reason}): ${fix}`,
    )
  return obstacle === undefined
    ? images
    : [`a new node cannot rely on its peers, because ${obstacle.cause}: ${obstacle.fix}`, ...images]
}

/** The table that follows the list of images. Empty if every image in use is ready. */
export function notReadyText({ notReady }: OutageReadiness): string {
  const rows = notReady.map(({ reference, reason, fix }) => [reference, reason, fix])
  return rows.length === 0
    ? ''
    : `\n${formatTable(['in use, and needs its registry', 'reason', 'fix'], rows)}`
}
