/** The codes for how a registry request was handled. After a miss, containerd uses the registry. */
export const requestReasons = [
  /** Running: no source has been chosen yet. */
  'pending',
  /** Served: the local store had the content. */
  'local',
  /** Served: the manifest or size was in memory, or the registry has just confirmed the tag. */
  'cached',
  /** Served: peers that hold the content served it. */
  'peer',
  /** Served: the content came from a download in progress. */
  'shared-download',
  /** Repeated: containerd starts other downloads first, then repeats the request. */
  'requeued',
  /** Served: the client already has the content. */
  'not-modified',
  /** Served: the request was for the API root, a list or a chunk map. */
  'metadata',
  /** Served: the registry serves another build than the cluster holds under the tag. The response has the registry's digest. */
  'tag-moved',
  /** Served: peers resolved the tag, because the registry is unavailable or does not serve it. The build may be outdated. */
  'tag-unchecked',
  /** Routine miss: no live node holds the digest, as in the first pull of an image. */
  'no-holder',
  /** Routine miss: no live node has the tag. */
  'unknown-tag',
  /** Routine miss: nodes have the tag only for other platforms. */
  'other-platform',
  /** Routine miss: the registry resolves the tag, because of `resolveTags`, a pre-pull or an incomplete image. */
  'upstream-decides',
  /** Routine miss: the registry has authorized this private pull, so containerd downloads its manifests there. The layers can still come from peers. */
  'private-manifest',
  /** Routine miss: the registry must authorize the pull. */
  'private',
  /** Routine miss: `excludeReferences`, `shareLatest` or `resolveTags` leaves the tag to the registry. */
  'excluded',
  /** Routine miss: this node does not mirror the registry. */
  'not-mirrored',
  /** Declined: a peer requested content that this node does not hold. */
  'not-local',
  /** Routine miss: the manifest lists external URLs or embeds corrupt data, so it must come from the registry. */
  'external-urls',
  /** Routine miss: a lazy snapshotter tried to mount a layer, and `transfer.lazyPulls` is off. */
  'lazy-declined',
  /** Miss: nodes disagree on the tag's digest. */
  'tag-disputed',
  /** Miss: containerd has failed at the registry, and the cluster cannot serve the request either. */
  'registry-failed',
  /** Miss: all holders are in quarantine or unreachable. */
  'holders-unusable',
  /** Miss: the node left or avoids its peers, or is measuring the registry. `reason` has the cause. */
  'holders-avoided',
  /** Miss: holders were tried, and none served the complete content. */
  'holders-failed',
  /** Miss: the local copy is missing, damaged or unreadable. */
  'store-failed',
  /** Declined: this node has just started and is scanning its store. */
  'still-listing',
  /** Declined: this node is still verifying its copy. */
  'verifying',
  /** Declined: this node has reached its limit of concurrent uploads, or is too slow for a new node. */
  'busy',
  /** Declined: the request has no `ns`, and no mirrored registry has the repository. */
  'no-registry',
  /** Declined: the request has no `ns`, and several registries could match. */
  'ambiguous-registry',
  /** Declined: a blob was requested as a manifest. */
  'not-a-manifest',
  /** Declined: the method, path, query or range is invalid or unsupported. */
  'invalid-request',
  /** Declined: the client's certificate was rejected. */
  'denied',
  /** Aborted: the client disconnected. */
  'disconnected',
  /** Aborted: this node is shutting down. */
  'shutdown',
  /** Declined: the request failed unexpectedly; `reason` has the error. */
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
