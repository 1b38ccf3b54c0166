import { choice, list, nullable, number, object, optional, text, time } from './shape.ts'

export const spreadImage = object({
  name: text,
  state: choice('waiting', 'pulling', 'fetched', 'done', 'failed'),
  /** Provisional until the state is `done`. */
  digest: optional(text),
  bytes: number,
  /** The total for this node's platform; absent until it is known. */
  sizeBytes: optional(number),
  /** Why it failed, in one line. */
  reason: optional(text),
  /** Set if the cluster resolved the tag instead of the registry. */
  warning: optional(text),
})

export const spread = object(
  {
    id: text,
    state: choice('running', 'done', 'failed', 'stopped'),
    startedAt: time,
    images: list(
      object({
        name: text,
        digest: nullable(text),
        /** Why the tag could not be resolved, or why the image was skipped. */
        reason: nullable(text),
        /** Set if the cluster resolved the tag instead of the registry. */
        warning: optional(text),
      }),
    ),
    nodes: list(
      object({
        name: text,
        peerId: text,
        zone: text,
        state: choice('waiting', 'pulling', 'done', 'failed', 'down'),
        /** The number of images that the node has finished. */
        images: number,
        bytes: number,
        /** Null while it is not known. */
        sizeBytes: nullable(number),
        bytesPerSecond: number,
        reason: nullable(text),
      }),
    ),
  },
  'Spread',
)

export const spreads = object(
  {
    given: list(spread),
    fetching: list(
      object({
        id: text,
        /** The name of the coordinating node. */
        by: text,
        images: list(spreadImage),
      }),
    ),
  },
  'Spreads',
)
