import { advice } from './advice.ts'
import type { image } from './api/cluster.ts'
import type { outageReadiness as schema } from './api/outage.ts'
import type { TypeOf } from './api/shape.ts'

/** How many of the images in use could start on another node without their registry. */
export interface OutageReadiness extends TypeOf<typeof schema> {}

export type ImageOutlook = Pick<TypeOf<typeof image>, 'reference' | 'inUse' | 'withoutRegistry'>

/** Whether a pull of the tag would get another build, or be refused because of one. */
export const isOutranked = (outlook: ImageOutlook['withoutRegistry']): boolean =>
  outlook?.reason === 'tag-disputed' || outlook?.reason === 'older-build'

/** The order is a wire format. */
export const unlistedReasons = ['not-mirrored', 'loopback', 'excluded', 'no-holder'] as const

/** An image in use that the catalog may lack. */
export interface UnlistedImage {
  readonly reference: string
  readonly reason: (typeof unlistedReasons)[number]
}

export const unlistedFixes: Readonly<Record<UnlistedImage['reason'], (reference: string) => string>> = {
  'not-mirrored': (reference) => advice.mirror(reference.replace(/\/.*/, '')),
  loopback: () => 'name the registry by a host name that is the same on every node',
  excluded: () => `remove it from ${advice.key('excludeReferences')}`,
  'no-holder': () => 'restart the nodes that had it, or pull it again',
}

/**
 * Counts each name once. A tag with several builds is ready if its newest one is, because a pod on another node gets that. A namespace
 * gets its own build, so each of those must be complete.
 * @param startupNames the names that are `neededAtStartup` among the unlisted images
 */
export function outageReadiness(
  images: readonly ImageOutlook[],
  unlisted: readonly UnlistedImage[] = [],
  startupNames: readonly string[] = [],
): OutageReadiness {
  const counts = { ready: 0, unknown: 0, neededAtStartup: 0 }
  const notReady: OutageReadiness['notReady'][number][] = []
  const others = new Map(unlisted.map(({ reference, reason }) => [reference, reason]))
  for (const [reference, builds] of Map.groupBy(images, (one) => one.reference)) {
    if (!others.delete(reference) && !builds.some(({ inUse }) => inUse)) continue
    const outlooks = builds.map(({ withoutRegistry }) => withoutRegistry)
    const incomplete = outlooks.some((one) => one?.reason === 'namespaces')
      ? builds.find(({ inUse, withoutRegistry }) => inUse && withoutRegistry?.reason === 'incomplete')
      : undefined
    const obstacle = incomplete?.withoutRegistry ?? outlooks.find((one) => !isOutranked(one)) ?? outlooks[0]
    if (outlooks.some((one) => one?.neededAtStartup)) counts.neededAtStartup += 1
    else if (!incomplete && outlooks.some((one) => one?.pullable)) counts.ready += 1
    else if (obstacle === undefined || outlooks.includes(undefined)) counts.unknown += 1
    else notReady.push({ reference, reason: obstacle.reason, fix: obstacle.remedy ?? obstacle.detail })
  }
  for (const [reference, reason] of others)
    if (startupNames.includes(reference)) counts.neededAtStartup += 1
    else notReady.push({ reference, reason, fix: unlistedFixes[reason](reference) })
  return { inUse: counts.ready + counts.unknown + notReady.length, ...counts, notReady }
}
