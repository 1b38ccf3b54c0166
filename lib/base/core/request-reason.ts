/** The codes for how a registry request was handled; docs/reference/errors.md explains each. */
export const requestReasons = [
  'pending',
  'local',
  'cached',
  'peer',
  'shared-download',
  'requeued',
  'not-modified',
  'metadata',
  'tag-moved',
  'tag-unchecked',
  'no-holder',
  'unknown-tag',
  'other-platform',
  'upstream-decides',
  'private-manifest',
  'private',
  'excluded',
  'not-mirrored',
  'not-local',
  'external-urls',
  'lazy-declined',
  'tag-disputed',
  'registry-failed',
  'holders-unusable',
  'holders-avoided',
  'holders-failed',
  'store-failed',
  'still-listing',
  'verifying',
  'busy',
  'no-registry',
  'ambiguous-registry',
  'not-a-manifest',
  'invalid-request',
  'denied',
  'disconnected',
  'shutdown',
  'internal',
] as const

export type RequestReason = (typeof requestReasons)[number]

const routineMisses: ReadonlySet<RequestReason | undefined> = new Set([
  'no-holder',
  'unknown-tag',
  'other-platform',
  'upstream-decides',
  'private-manifest',
  'private',
  'excluded',
  'not-mirrored',
  'external-urls',
  'lazy-declined',
] as const)

/** Whether a healthy cluster also leaves such a request to the registry, as in the first pull of an image. */
export function isRoutineMiss(reason: RequestReason | undefined): boolean {
  return routineMisses.has(reason)
}
