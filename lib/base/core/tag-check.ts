import type { TagName } from './cluster.ts'
import type { Digest } from './digest.ts'
import type { ManifestHead } from './lookup.ts'
import type { RateLimit } from './rate-limit.ts'
import type { UpstreamHost } from './upstream-host.ts'

/** The result of Starling's anonymous request for a tag. Only `served` also holds for containerd, which has other credentials and routes. */
export type TagCheck = {
  /**
   * A host has requested credentials and has then responded as a working registry, so other credentials may get another response. Also
   * set with a `page` if an earlier host has not responded to Starling, but may work for containerd.
   */
  readonly hasLogin?: true
  /** A host has responded 401 or 403 without a web page or has diverted the request, and none serves the tag. That may withdraw the cluster's build. */
  readonly isDenied?: true
  /** Set with the state `down`, if a rate limit is its cause. */
  readonly limit?: RateLimit
} & (
  | { readonly state: 'served'; readonly digest: Digest; readonly head?: ManifestHead | undefined }
  | {
      readonly state: 'refused' | 'missing'
      /** Containerd may get the tag with the node's credentials. Some registries hide private images behind 404. */
      readonly hasCredentials: boolean
      /** The refusing host, if it is not the registry itself. */
      readonly mirror?: string
      /** A host after the refusing one serves the tag. */
      readonly isServedLater?: true
      /** Set if the last host has refused the tag in a registry's protocol, unlike a firewall or a login page. A cache may do so in an outage. */
      readonly refusedBy?: 'registry' | 'endpoint'
      /** The last host blocks the tag's build, whatever the credentials. */
      readonly isBlocked?: true
      /** The digest of a successful response that is no manifest, such as a maintenance page. */
      readonly page?: Digest
      /** A probe has shown that containerd gets such a response too. */
      readonly isPageProbed?: true
    }
  | { readonly state: 'no-upstream' }
  /** `isSilent`: an endpoint is silent for containerd, and no other one can serve the tag. */
  | { readonly state: 'down'; readonly problem: string; readonly isSilent?: true }
  /** Only containerd can find out, because it has other hosts or TLS settings, or (`isLate`) another route or more patience. */
  | {
      readonly state: 'undecided'
      readonly problem: string
      readonly isLate?: true
      /** Every host has failed for Starling, but one responds to containerd. */
      readonly lacksRoute?: true
      /** A host leads to a destination that the policy forbids. */
      readonly isDiverted?: true
    }
)

export const pageProblem = (registry: string) =>
  `${registry} sends a web page or other content in place of the manifest`

/** `failed` is a response too, but one that ends any pull: a server error, or a refused connection. `unknown`: no probe is possible. */
export type ProbeOutcome = 'responded' | 'failed' | 'timeout' | 'unknown'

/**
 * Requests a repository from one host through containerd. Never rejects.
 * @returns `page` if the host has responded with success, and `unconnected` if containerd has exceeded `connectTimeoutMs`, which
 * versions before 2.0 ignore
 */
export type EndpointProbe = (
  name: TagName,
  host: UpstreamHost,
  signal: AbortSignal,
  connectTimeoutMs?: number,
) => Promise<ProbeOutcome | 'page' | 'unconnected'>

/** No content has this digest, so a probe stores nothing, whatever the endpoint sends. */
export const impossibleDigest = `sha256:${'0'.repeat(64)}`

/** The wait for a silent endpoint. Containerd passes an endpoint that fails sooner at no greater cost. */
export const briefMs = 2_000

/** A slow failure reports a timeout, even if it was that of a resolver, a router or a proxy. */
export const failureOutcome = (durationMs: number): ProbeOutcome =>
  durationMs < briefMs ? 'failed' : 'timeout'
