import type { NextHost } from './boot-entry.ts'
import { type ClientKind, rightsOf } from './client.ts'
import type { TestToken } from './credential-test.ts'
import type { Digest } from './digest.ts'
import type { LeaveReason } from './leave-reason.ts'
import type { FetchedContent } from './manifest.ts'
import type { PeerId } from './peer-id.ts'
import type { Platform } from './platform.ts'
import type { GeneratedContent } from './repair.ts'
import type { RequestReason } from './request-reason.ts'
import type { SpentTime } from './spent-time.ts'
import type { Spool } from './spool.ts'

/**
 * The port between the registry (in a worker thread) and the control plane. All of it is plain, cloneable data:
 * it crosses a MessageChannel.
 */

/** A peer as the data plane needs it. */
export interface CandidatePeer {
  readonly peerId: PeerId
  readonly name: string
  /** IP addresses to try in this order. */
  readonly addresses: readonly string[]
  readonly registryPort: number
  /** SHA-256 of the SubjectPublicKeyInfo of its serving certificate, hex. */
  readonly certificateKeyHash: string
  /** The name to request instead of the client's, if the peer holds the content under another registry. */
  readonly heldAs?: { readonly registry: string; readonly repository: string }
}

/** A holder to try. Candidates are listed in order of preference. */
export interface Candidate {
  readonly peer: CandidatePeer
  /** The peer is penalized or in another zone, and is used only after the others have failed. */
  readonly isReserve?: true
  /** A responsive reserve in the zone of the first candidate, which may confirm a blob's chunk map. */
  readonly canConfirmMap?: true
  /** The measured round trip, which extends the timeouts. */
  readonly roundTripMs?: number
  /** The node may have the start of the blob, which it has not verified: see `UnfinishedLayers`. */
  readonly unfinishedOn?: 'self' | 'peer'
}

export type LookupTarget =
  | { readonly kind: 'tag'; readonly repository: string; readonly tag: string }
  | { readonly kind: 'digest'; readonly repository: string; readonly digest: Digest }

/**
 * The entry of hosts.toml through which a request came, if the file lists the mirror twice. After a miss at the `first`, containerd tries
 * the registry. It reaches the `second` only if that has failed.
 */
export type MirrorEntry = 'first' | 'second'

export interface LookupQuery {
  /** `ns` of the request; undefined if it had none. */
  readonly registry: string | undefined
  readonly target: LookupTarget
  readonly from: ClientKind
  readonly entry?: MirrorEntry
  /** A HEAD request, with which containerd starts a pull and has it authorized. */
  readonly head?: boolean
  /** The request repeats one that got a `challenge`, or belongs to the same pull. */
  readonly token?: TestToken
  /** The pulling node has found the blob among the ordinary layers of its pull's manifest. See lib/mirror/access/rules/blob-access.ts. */
  readonly isListedLayer?: boolean
  /** A peer requests the data of this node's prefetch. */
  readonly isUnfinished?: boolean
  /** The platform to resolve a tag for. Defaults to this machine's. */
  readonly platform?: Platform
  /** The client downloads the blob now, and may take part in a flight. */
  readonly claim?: {
    /** The parents that have already failed this request. */
    readonly lost: readonly PeerId[]
    /** The blob's size, if a manifest stated it. */
    readonly sizeBytes?: number | undefined
    /** The offset at which the request resumes the blob. */
    readonly offset?: number | undefined
    /** The request holds one of containerd's download slots, and no response has been sent yet. */
    readonly canRequeue?: boolean
    readonly isManifest?: boolean
    /** The client expects a web page, so it has probably resolved a tag to one. */
    readonly isPage?: boolean
    /** The transfer fills a spool, instead of a response. */
    readonly isSpooled?: boolean
  }
}

export type Claim = NonNullable<LookupQuery['claim']>

/** Why a lookup found nothing. */
export type LookupMiss =
  | 'no-registry'
  | 'ambiguous-registry'
  | 'not-mirrored'
  | 'excluded'
  | 'unknown-tag'
  | 'other-platform'
  | 'tag-disputed'
  | 'upstream-decides'
  | 'private'
  | 'no-holder'
  | 'not-local'
  | 'still-listing'
  | 'registry-failed'
  | 'private-manifest'

interface FoundContent {
  readonly found: true
  readonly registry: string
  readonly digest: Digest
}

/** Content that is read from the local store or from peers. */
export interface Found extends FoundContent {
  /**
   * `store`: the candidates are a fallback in case the blob is deleted first. `holders`: they have the complete blob.
   * `relay`: the same, and peers may follow this node. `parent`: the only candidate is still downloading the blob.
   */
  readonly source: 'store' | 'holders' | 'relay' | 'parent'
  readonly candidates: readonly Candidate[]
  /** A source for the start of the blob, which precedes the candidates. */
  readonly unfinished?: Candidate
  /** The number of live holders, excluding this node. */
  readonly holders: number
  /** The registry has private images. Only a holder can confirm the repository, so caches must not be used. */
  readonly guarded?: true
  /** See `LookupQuery.isListedLayer`. */
  readonly isListedLayer?: true
  /** Why the cluster has resolved the tag without the registry's confirmation. */
  readonly unchecked?: string
  /** The registry has just confirmed the tag with these headers, so a HEAD request needs no holder. */
  readonly head?: ManifestHead
  /** The content itself, if this node has just read it from a holder to resolve a tag. */
  readonly fetched?: FetchedContent
}

/** This node is still downloading the blob, and streams it to a peer. */
export interface FoundDownload extends FoundContent {
  readonly source: 'download'
  /** The part that this node has read ahead. */
  readonly spool: Spool | undefined
  /** The data comes from peers, so it may move to or from a spool. */
  readonly isRelayed: boolean
}

/** Only the spool may be read. */
export interface FoundSpool extends FoundContent {
  readonly source: 'spool'
  readonly spool: Spool
  /** The names of the peers that have filled it. */
  readonly peers: readonly string[]
}

/** Containerd must free its download slot and repeat the request. */
export interface Requeue extends FoundContent {
  readonly source: 'requeue'
}

/** The headers with which a registry describes a manifest. */
export interface ManifestHead {
  readonly mediaType: string
  readonly sizeBytes: number
}

/** Why the cluster would not serve a private image in an outage, and the operator's next step. */
export interface Obstacle {
  readonly reason: string
  readonly fix: string
  /** The step that lets the pull succeed if the registry responds, but is broken. */
  readonly ifBroken?: string
  /** The object that these steps concern. No text names it, so that the pulls with one reason share an entry. See `Problem.subjects`. */
  readonly subject?: string
  /** One run of the workload, while the registry is up, would have removed this obstacle. */
  readonly needsRun?: boolean
  /** The pull lacks only a proof that the registry fails for it. */
  readonly isUnproven?: true
}

export interface Miss {
  readonly found: false
  readonly registry: string | undefined
  readonly miss: LookupMiss
  /** For `no-holder`: nodes hold the content, but this node does not use them. */
  readonly cause?: 'holders-unusable' | 'holders-avoided' | 'holders-failed'
  /** Why the pull fails, for its error message. It never depends on the images in the cluster. */
  readonly failure?: string
  /** Only for a new node. */
  readonly nextHost?: NextHost
  /** The lookup waits for the result of this test for credentials, and the repeated request gets its answer. */
  readonly challenge?: string
  /** For `private`. No client sees it. */
  readonly obstacle?: Obstacle | undefined
  /** The registry has just resolved the tag without credentials, so a HEAD request gets that response. */
  readonly resolved?: ManifestHead & { readonly digest: Digest }
  /** A part of a repair's carrier, which a client on this host gets instead. */
  readonly generated?: GeneratedContent
  /** An explanation for the user, in one sentence. */
  readonly detail: string
}

export type LookupAnswer = Found | FoundDownload | FoundSpool | Requeue | Miss

export function miss(registry: string | undefined, why: LookupMiss, detail: string): Miss {
  return { found: false, registry, miss: why, detail }
}

export function foundIn(
  source: Found['source'],
  { registry, digest }: Pick<Found, 'registry' | 'digest'>,
  candidates: readonly Candidate[] = [],
  holders = candidates.length,
): Found {
  return { found: true, source, registry, digest, candidates, holders }
}

export function requeued({ registry, digest }: BlobName): Requeue {
  return { found: true, source: 'requeue', registry, digest }
}

export function hasCandidates(answer: LookupAnswer): answer is Found {
  return 'candidates' in answer
}

export interface RegistryListQuery {
  readonly registry: string | undefined
  readonly from: ClientKind
  /** Tags of this repository; undefined lists the repositories. */
  readonly repository: string | undefined
}

export type ListAnswer =
  { readonly found: true; readonly registry: string; readonly names: readonly string[] } | Miss

/** Evidence that a peer sent corrupt data. Only this node's own observations count. */
export interface CorruptionEvidence {
  readonly digest: Digest
  /**
   * `digest`: a body from that peer alone failed verification. `copy`: its separately downloaded copy did. `map`,
   * `piece`: its chunk map or piece differs from the verified blob.
   */
  readonly evidence: 'digest' | 'copy' | 'map' | 'piece'
}

/** The outcome of one request to a peer, which feeds peer selection. */
export interface TransferReport {
  readonly peerId: PeerId
  /** Absent if the transfer reports no progress. */
  readonly blob?: BlobName
  readonly outcome:
    | 'complete'
    | 'refused'
    | 'unreachable'
    | 'broken'
    | 'stalled'
    | 'wrong-bytes'
    /** The data conflicts with other holders, or the peer is one of several sources of a corrupt body. */
    | 'disputed'
    | 'cancelled'
    /** The transfer moved to a faster source. */
    | 'slow'
    /** The peer was at its limit (429). */
    | 'busy'
  readonly bytes: number
  readonly durationMs: number
  /** The measurements since the last progress report. */
  readonly rest?: Pick<TransferProgress, 'digest' | 'bytes' | 'waitedMs' | 'spent' | 'load' | 'isParent'> & {
    /** The request ended before the blob's end. */ readonly isPartial?: boolean
  }
  /** Why the request failed. */
  readonly reason?: string
  /** HTTP status with which the peer refused; 404 means only that it has no such blob. */
  readonly status?: number
  /** Present where the outcome is `wrong-bytes`. */
  readonly wrong?: CorruptionEvidence
}

/** Containerd writes a download in steps of this size, so smaller progress is invisible. */
export const ingestStepBytes = 2 ** 20
/** Containerd's default for `max_concurrent_downloads`. Each download can hide one step. */
export const downloadSlots = 3
/** A running request to a peer reports its progress at this interval. */
export const progressIntervalMs = 500
/** Requests share one timer, and skip a tick that comes early, so the first report can take this long. */
export const firstProgressMs = 1.5 * progressIntervalMs

/** A blob, and the name under which the client requests it. */
export interface BlobName {
  readonly registry: string
  readonly repository: string
  readonly digest: Digest
}

export const isSameBlob = (a: BlobName, b: BlobName): boolean =>
  a.digest === b.digest && a.repository === b.repository && a.registry === b.registry

/** A request of containerd that has no response yet. `isResume`: an earlier response broke off after some data. */
export type WaitingRequest = Omit<BlobName, 'repository'> & { readonly isResume: boolean }

/** A peer's explanation of its rate. */
export interface UploadLoad {
  /** The number of peers that are downloading from it. */
  readonly peers: number
  /** The number of their running requests. */
  readonly requests?: number
  /** Its configured limit for each of them. Infinite if there is none. */
  readonly limitBytesPerSecond: number
}

/** Why a holder has not served a request: it is at a limit, has timed out, or has refused or closed the connection. */
export type HolderUnavailability = 'busy' | 'stalled' | 'failed'

/** A request that is about to give up its last holder. */
export interface HolderRequest extends BlobName {
  readonly peerId: PeerId
  readonly unavailability: HolderUnavailability
}

/** The progress of a running request to a peer. */
export interface TransferProgress extends BlobName {
  readonly peerId: PeerId
  /** The offset of the next byte, and the blob's size once the peer has stated it. */
  readonly offset: number
  readonly sizeBytes: number | undefined
  /** How far this request's range is ahead of the transfer's position, at which another source would resume. */
  readonly gapBytes?: number
  /** The bytes received and the time spent waiting for the peer, both since the previous report. */
  readonly bytes: number
  readonly waitedMs: number
  readonly spent?: SpentTime
  /** Present if the peer has declared its load since the previous report. */
  readonly load?: UploadLoad | undefined
  /** The peer was assigned as a parent, so it may still be downloading the blob. */
  readonly isParent: boolean
  /** The peer sends only an additional stripe, so it is not this node's place in a flight. */
  readonly isStripe?: boolean
  /** The holders that have failed this transfer, and for which its progress has earned another attempt. */
  readonly retryable?: readonly PeerId[]
  /** The client can continue at the registry. */
  readonly canFallBack: boolean
  /** The offset at which the client's request begins, and whether the response's headers have been sent. */
  readonly startOffset: number
  readonly hasResponded: boolean
  /** See `LookupQuery.claim`. */
  readonly isSpooled?: boolean
  /** Containerd has not requested the spool's blob yet. The control plane sets this. */
  readonly isAhead?: boolean
}

/**
 * The instruction for a running request. `ask-load`: request the peer's current load. `isFlowing`: the peer is sending
 * data to some request of this node. `leave`: continue at the next source. `release`: end the response, so that the
 * client continues at the registry or, with `requeue`, repeats the request. `readsAhead`: call `RegistryControl.readAhead`.
 * `detach`: keep filling the spool, although containerd's request for it ends. `recovered`: use these retryable
 * holders again. A worker carries out every decision.
 */
export type TransferDecision =
  | {
      readonly action: 'stay' | 'ask-load'
      readonly isFlowing: boolean
      readonly readsAhead?: true
      readonly recovered?: readonly PeerId[]
    }
  | { readonly action: 'leave' | 'release' | 'requeue'; readonly reason: LeaveReason }
  | { readonly action: 'detach'; readonly isFlowing: boolean; readonly reason: LeaveReason }
  | { readonly action: 'switch'; readonly reason: LeaveReason; readonly to: Candidate }

/** A follower's knowledge of its parent. */
export interface ParentView {
  /**
   * What the follower is waiting for. `link`: the parent has data for it, or reads slowly itself. `source`: the parent's own source has data for the
   * parent. `registry`: the parent leads. `elsewhere`: a node further up, which its own follower evaluates.
   */
  readonly bottleneck: 'link' | 'source' | 'registry' | 'elsewhere'
  /** The leader or holder at the top of the chain, unless that is the parent itself. */
  readonly root?: PeerId | undefined
  /** The age of the request to which the parent's last status responds. */
  readonly askedAgoMs: number
  readonly sizeBytes: number | undefined
  /** How long the parent has had data without any of it arriving. */
  readonly starvedMs: number
  /** For `source`: the rate of the parent's source. */
  readonly bytesPerSecond: number
  /** A rate that the nodes above the parent have shown: towards the parent, or from the registry into this zone. */
  readonly upstreamRate: number
  /** The rate of the parent's complete pull, if it lags behind its own source. */
  readonly laggingRate?: number | undefined
  /** If the parent leads: a lower bound of its average rate from this registry. Otherwise 0. */
  readonly averageRate: number
  /** For `registry`: an upper bound of the rate at which the leader downloads this image. */
  readonly leaderRate: number
  /** For `registry`: how long the leader has been waiting for its first data, which may be longer than this node has. */
  readonly leaderWaitedMs?: number
  /** The leader has taken over from another node. */
  readonly isReplacement: boolean
  /** The current timeout for a parent. */
  readonly timeoutMs: number
}

/** Why a peer is avoided. With the last two, the registry is preferred to it. */
export type AvoidCause = 'failed' | 'slower-than-peer' | 'slower-than-registry' | 'unresponsive'

/** The source of a response. */
export type RequestSource = 'local' | 'peer' | 'memory' | 'none'

/** One request to the registry API, for the log, the metrics and `starling status`. */
export interface RequestReport {
  readonly method: string
  /** For the log. A long path is truncated. */
  readonly path: string
  /** Absent for other requests, such as listings, chunk maps and malformed ones. */
  readonly content?: ContentRequest | undefined
  readonly registry: string | undefined
  readonly status: number
  readonly source: RequestSource
  /** The decision and its reason in one line: "from node-2 (1 of 3 holders)". */
  readonly reason: string
  readonly reasonCode: RequestReason
  /** The peers that served data, in order. */
  readonly peers: readonly string[]
  readonly bytes: number
  /** Unix time. Threads send their reports in batches, so the order of arrival is not that of the requests. */
  readonly startedAtMs: number
  readonly durationMs: number
  /** The body was truncated, so the client must resume. */
  readonly incomplete: boolean
  readonly from: ClientKind
  /** Whether the content was in the local store. Absent if there was no lookup. */
  readonly local?: boolean | undefined
  /** A lazy snapshotter mounts or reads a layer. */
  readonly lazy?: true
  /** Containerd sent the request to the second entry, so it has just failed at the registry. */
  readonly afterRegistry?: true
  /** It sent the request to the first entry, so it returns to the mirror if the registry fails. */
  readonly beforeRegistry?: true
  /** The offset at which the request resumes a download. Absent if it is 0. */
  readonly offset?: number
  /** Common name of the client's certificate. */
  readonly client: string | undefined
  /** The client's `Starling-Request` ID. With it, the report also lists the bytes per peer. */
  readonly id?: string
  readonly shares?: readonly PeerShare[]
  /** The announced body size, if there was a body. */
  readonly sizeBytes?: number
  /** The key under which the request's progress was reported, if it was. */
  readonly running?: string
}

/** The manifest or blob that a request names. */
export interface ContentRequest {
  readonly repository: string
  readonly kind: 'manifests' | 'blobs'
  /** Tag or digest. */
  readonly target: string
}

/** Whether a local client had to fall back to the registry. A peer tries another holder instead. */
export function isMiss(report: Pick<RequestReport, 'from' | 'status'>): boolean {
  return rightsOf(report).downloadsForNode && report.status >= 400
}

export interface PeerShare {
  readonly peer: string
  readonly bytes: number
}

/** A follower's report about its parent. */
export interface FlightNote {
  readonly registry: string
  readonly digest: Digest
  readonly parent: PeerId
  /** `ended`: the request finished with `bytes`. `wrong`: the data did not match the digest. */
  readonly what: 'ended' | 'wrong'
  readonly bytes: number
}

/** The calls that the data plane makes to the control plane. */
export interface RegistryControl {
  lookup(query: LookupQuery): Promise<LookupAnswer>
  list(query: RegistryListQuery): Promise<ListAnswer>
  flight(note: FlightNote): Promise<void>
  /** Decides whether a running request stays with its peer. */
  progressed(progress: TransferProgress): Promise<TransferDecision>
  /** Returns spools for other layers of this blob's pull, which the caller must fill. */
  readAhead(blob: BlobName): Promise<readonly Spool[]>
  /** Whether a request must wait for its holder instead of falling back. May probe the registry. */
  isLastSource(request: HolderRequest): Promise<boolean>
  /** Returns the size of a blob, if response headers may be sent to containerd before any data has arrived. */
  sendHeadersEarly(request: WaitingRequest): Promise<number | undefined>
  /** Whether this machine has just lost its network link, so that a new connection to the registry would fail. */
  isOffline(registry: string): Promise<boolean>
  /**
   * The rate in bytes per second that a new node can expect from the registry. It is infinite if it is unknown, and 0 if the new node must
   * stay with this one, as in an outage. May probe the registry.
   */
  rateForNewNode(blob: BlobName): Promise<number>
  /** An attempt begins; exactly one `transferred` of the same peer follows. */
  transferStarted(peerId: PeerId): void
  transferred(report: TransferReport): void
  requested(report: RequestReport): void
  /** Replaces a thread's list of running requests. Called at most once per second. */
  answering(thread: string, requests: readonly RequestReport[]): void
  /** A blob that should be here could not be opened: the store must be audited. */
  missing(digest: Digest): void
  /** A local blob failed verification and must be withdrawn. */
  damaged(digest: Digest): void
  /** A local blob passed a repeated verification. */
  verified(digest: Digest): void
}

/**
 * The source of a pull on this node: `here`, `peers`, or otherwise the registry. `unknown-yet` means that the catalog
 * has not been loaded.
 */
export type WhereCode =
  'here' | 'peers' | 'nobody' | 'quarantined' | 'disputed' | 'not-mirrored' | 'not-sharing' | 'unknown-yet'
