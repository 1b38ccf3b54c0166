import { avoidCause, memberState, requestReason, requestSource, whereCode } from './enums.ts'
import { choice, flag, list, nullable, number, object, optional, text, time } from './shape.ts'
import { quarantine } from './status.ts'

export const peerFlight = object(
  {
    registry: text,
    digest: text,
    /** `lead` means that the member downloads from the registry or holds the blob. */
    role: choice('lead', 'follow'),
    parent: nullable(text),
    reachedBytes: number,
    sizeBytes: nullable(number),
  },
  'PeerFlight',
)

export const avoided = object({
  cause: avoidCause,
  /** The cause and its effect, in one sentence. */
  reason: text,
  since: time,
  until: time,
})

export const peer = object(
  {
    name: text,
    peerId: text,
    self: flag,
    state: memberState,
    incarnation: number,
    since: time,
    addresses: list(text),
    registryPort: number,
    zone: text,
    role: text,
    version: text,
    registries: list(text),
    registriesCount: number,
    digests: number,
    rttMs: nullable(number),
    connected: flag,
    /** Present if this node has quarantined the peer. */
    quarantine: optional(quarantine),
    /** Present while this node avoids the peer as a source. */
    avoided: optional(avoided),
    /** The peer's roles in shared downloads, if any are known. */
    flights: optional(list(peerFlight)),
  },
  'Peer',
)

export const image = object(
  {
    reference: text,
    registry: text,
    repository: text,
    /** Empty for an image that is named only by its digest. */
    tag: text,
    digest: text,
    local: flag,
    /** The nodes that hold the manifest or index. A paged list shows at most 20. */
    holders: list(text),
    /** The exact number of holders. */
    holdersCount: number,
    /** The nodes that hold the complete image for a platform that this node also has, or null if that is unknown. */
    whole: nullable(list(text)),
    wholeCount: optional(nullable(number)),
    /** Only with the parameter `lost`, for an image that no live node holds: up to 20 absent nodes that had it. */
    lastHolders: optional(list(text)),
    /** The nodes with a kept copy, if any. The last use can lag by twelve hours, and is null if none is known. */
    kept: optional(object({ by: list(text), lastUsedAt: nullable(time) })),
    /** A container has used the build within `keepUsed.period`. Absent without `keepUsed`. */
    inUse: optional(flag),
    /** A live node has a container of the build now. Absent without `keepUsed`. */
    running: optional(flag),
    /** Whether a node could pull the image while its registry is down. */
    withoutRegistry: optional(
      object({
        pullable: flag,
        /**
         * A new node needs the image before Starling runs there. For such an image, `pullable` is true only if a boot entry can serve
         * it, whereas `reason` describes a pull on a node that already runs Starling.
         */
        neededAtStartup: optional(flag),
        reason: choice(
          'unrestricted',
          'public',
          'public-repository',
          'public-import',
          'public-during-outage',
          'air-gapped',
          'private',
          'blocked',
          'import-not-shared',
          'unverified',
          'hosts-unknown',
          'tag-not-shared',
          'tag-disputed',
          'incomplete',
          'namespaces',
          'no-holder',
          'manifest-unserved',
          'older-build',
          'bypassed',
        ),
        /** The reason, and any setting that changes it, in one line. */
        detail: text,
        /** The safest way to make the image `pullable`. */
        remedy: optional(text),
        /** The registry's response to an anonymous request, if the image counts as private for lack of evidence. */
        upstream: optional(choice('refused', 'missing', 'unknown')),
        /** Set with `upstream`: how to share the image if its registry does not have it. */
        fix: optional(text),
      }),
    ),
  },
  'Image',
)

export const where = object(
  {
    query: text,
    digest: nullable(text),
    /** One line with the source that a pull would use now, and the reason. */
    verdict: text,
    /** The machine-readable verdict. */
    code: whereCode,
    holders: list(
      object({
        registry: text,
        name: text,
        peerId: text,
        state: memberState,
        self: flag,
        zone: text,
        address: text,
      }),
    ),
    /** The nodes that hold the complete image for a platform that this node also has, or null if that is unknown. */
    whole: nullable(list(text)),
    /** For an undisputed tag, the number of nodes that announce it. A node announces the content before the tag. */
    tagHolders: optional(number),
    /** For a disputed tag, each digest and its number of holders. */
    disputed: list(object({ digest: text, holders: number })),
  },
  'Where',
)

export const drain = object(
  {
    name: text,
    peerId: text,
    state: memberState,
    digests: number,
    /** The digests that no other live node holds. */
    onlyThereCount: number,
    onlyThere: list(object({ registry: text, digest: text })),
    /** The images that the cluster could not serve under their names without that node. */
    imagesCount: number,
    images: list(text),
    /** The references under which `images` are copied, each with its digest. */
    copyAs: list(text),
    verdict: text,
    /** The machine-readable verdict. */
    code: choice('nothing-lost', 'something-lost'),
  },
  'Drain',
)

export const request = object(
  {
    id: text,
    status: number,
    source: requestSource,
    /** The decision and its reason in one line. */
    reason: text,
    reasonCode: requestReason,
    /** The bytes that each peer served. */
    shares: list(object({ peer: text, bytes: number })),
    bytes: number,
    durationMs: number,
  },
  'Request',
)
