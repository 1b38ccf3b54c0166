export const limitStages = ['token', 'manifests', 'blobs'] as const

/** The step of a pull at which a registry limits requests. */
export type LimitStage = (typeof limitStages)[number]

/** A registry's rate limit, as Starling's own anonymous requests have met it. Other credentials may have a quota of their own. */
export interface RateLimit {
  readonly stage: LimitStage
  /** Monotonic. It is constant during one limit, and so identifies it. */
  readonly sinceMs: number
  /** The registry still resolves tags, and limits only downloads, as Docker Hub's quota does. Always set for `blobs`. */
  readonly isDownloadsOnly?: true
}

/** A limit has ended if no request has met it for this long. */
export const limitExpiryMs = 300_000

/** A limit that nothing has met for this long may have ended unnoticed. It is still reported, but selects no build. */
export const limitDoubtMs = 60_000

/** Whether a limit stops a pull before the registry has resolved its name. */
export const stopsLookups = (limit: RateLimit | undefined): boolean =>
  limit !== undefined && !limit.isDownloadsOnly

/** Whether a limit explains a failed download. */
export const stopsDownload = ({ stage }: RateLimit, isManifest: boolean): boolean =>
  stage !== (isManifest ? 'blobs' : 'manifests')

/** Names a limit with its stage, as in "a rate limit on manifest downloads". */
export function describeLimit({ stage, isDownloadsOnly }: Omit<RateLimit, 'sinceMs'>): string {
  const requests = { token: 'token requests', manifests: 'manifest requests', blobs: 'layer downloads' }
  return `a rate limit on ${isDownloadsOnly && stage === 'manifests' ? 'manifest downloads' : requests[stage]}`
}

/** The next step for a pull that needs a limited registry. */
export const limitFix = 'wait for the limit to end, or pull with credentials that have a higher quota'

/** The next steps for the operator. */
export const limitRemedies =
  'pull with credentials that have a higher quota, or add a pull-through cache as an endpoint; keep or pre-pull the images that must start during a limit'
