import { list, number, object, optional, text } from './shape.ts'

export const outageReadiness = object(
  {
    /** Excludes those that are `neededAtStartup`. */
    inUse: number,
    ready: number,
    /** Their manifests have not arrived yet. */
    unknown: number,
    /** A new node gets these from the archive of `kubectl starling export`. */
    neededAtStartup: number,
    notReady: list(object({ reference: text, reason: text, fix: text })),
    /** The nodes that have not listed the images that only they know to be in use. Absent if there is none. */
    unreportedNodes: optional(number),
  },
  'OutageReadiness',
)
