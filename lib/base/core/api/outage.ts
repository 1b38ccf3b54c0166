import { choice, list, number, object, optional, text } from './shape.ts'

const notReady = list(object({ reference: text, reason: text, fix: text }))

export const outageReadiness = object(
  {
    /** Excludes those that are `neededAtStartup`. */
    inUse: number,
    ready: number,
    /** Their manifests have not arrived yet. */
    unknown: number,
    /** A new node gets these through its boot entry, or from the archive of `kubectl starling export`. */
    neededAtStartup: number,
    notReady,
    /** Present with a boot entry. Its list has the images that are `neededAtStartup`, unless two nodes could serve them. */
    bootEntry: optional(
      object({
        notReady,
        /** Why a new node cannot rely on the entry. Absent while the entry is known to work. */
        obstacle: optional(
          object({ reason: choice('no-key', 'unreachable', 'untested'), cause: text, fix: text }),
        ),
      }),
    ),
    /** The nodes that have not listed the images that only they know to be in use. Absent if there is none. */
    unreportedNodes: optional(number),
    /** The nodes whose containerd does not use the mirror, so that no image can be pulled there in an outage. Absent if there is none. */
    bypassedNodes: optional(list(text)),
  },
  'OutageReadiness',
)
