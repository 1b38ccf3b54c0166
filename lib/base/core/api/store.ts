import { choice, number, object, optional, orUndefined, text } from './shape.ts'

export const storeStatus = object({
  kind: choice('containerd', 'oci-layout'),
  state: choice('connected', 'waiting', 'stopped'),
  /** Version of containerd, or of the layout. */
  version: orUndefined(text),
  /** Why it is not connected, in one line. */
  problem: orUndefined(text),
  /** Why blobs are read through the slower API instead of from files, if they are. */
  contentProblem: optional(text),
  /** Wall clock, milliseconds since 1970, of the last change of state. */
  sinceMs: number,
})

export const registrySummary = object(
  {
    registry: text,
    /** Nodes with an inventory of it, this node included. */
    origins: number,
    localDigests: number,
    localTags: number,
    /** Manifests and indexes that names of images point to. */
    localImages: number,
    /** Distinct digests that any live node holds. */
    digests: number,
    tags: number,
    disputedTags: number,
  },
  'Registry',
)
