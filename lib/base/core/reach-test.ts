// A node tests that its containerd reaches the mirror with a CRI pull that cannot succeed. Containerd quotes the mirror's reason phrase
// in its error, so the test needs no image, and the mirror needs no state.

import { impossibleDigest } from './tag-check.ts'

export const reachTestRepository = 'starling/reach-test'

/** Containerd does not repeat a request after this status. */
export const reachTestResponse = { status: 424, phrase: 'Starling Mirror Reached' } as const

/** Older versions of containerd also request the digest as a blob. */
export const isReachTest = (url: string): boolean =>
  url.startsWith(`/v2/${reachTestRepository}/`) && url.includes(impossibleDigest)

export type ReachResult =
  | { readonly state: 'reached' }
  /** Containerd has not used the directory of the test's hosts.toml. */
  | { readonly state: 'ignored' }
  /** Containerd has used it, but the mirror has refused the request or has not received it. */
  | { readonly state: 'rejected'; readonly reason: string }
  /** A later attempt may have a result. */
  | { readonly state: 'inconclusive'; readonly reason: string }
  /** The node lacks CRI, or may not write the test's file. */
  | { readonly state: 'unsupported'; readonly reason: string }

export const isMiss = ({ state }: ReachResult): boolean => state === 'ignored' || state === 'rejected'
