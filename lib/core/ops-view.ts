import type {
  ClusterActivityView,
  EventView,
  ExplainView,
  HistoryView,
  TransfersView,
} from './activity-view.ts'
import type { CheckLine } from './check-line.ts'
import type { RegistrySummary } from './cluster.ts'
import type { ResolveTags } from './config.ts'
import type { StoreStatus } from './content-store.ts'
import type { AvoidCause, PeerShare, RequestSource, WhereCode } from './lookup.ts'
import type { MemberState } from './peer.ts'
import type { PrivateProblem } from './private-problem.ts'
import type { Problem } from './problems.ts'
import type { RequestReason } from './request-reason.ts'
import type { SpreadsView } from './spread.ts'

export type { WhereCode }

/** The JSON of the ops API, version 1. Times are ISO 8601 in UTC, sizes bytes, durations milliseconds. */

/** The state of the images directory and its files. */
export interface ImportView {
  readonly folder: string
  /** Why imports cannot run, in one line. */
  readonly problem: string | undefined
  readonly current:
    | {
        readonly file: string
        readonly readBytes: number
        readonly totalBytes: number
        readonly bytesPerSecond: number
        /** The total in the file, once it is known. */
        readonly images: number | undefined
        /** The files that are queued after this one. */
        readonly filesLeft: number
      }
    | undefined
  readonly files: readonly {
    readonly file: string
    readonly images: readonly string[]
    /** Imported images that have been removed from the store since. They are not in `images`. Older nodes omit it. */
    readonly missing?: readonly string[]
    readonly problem: string | undefined
    /** References of a list that no node has yet, and why each could not be pulled. */
    readonly waiting: readonly { readonly name: string; readonly reason: string }[]
  }[]
  /** Up to 100 skipped files, with the reasons. */
  readonly leftAlone?: readonly { readonly file: string; readonly reason: string }[]
}

export interface ClusterStatusView {
  /** Names of all servers. */
  readonly servers: readonly string[]
  /** The server that currently sends updates, or null if none responds. */
  readonly follows: string | null
  /** Mirroring is on for the whole cluster. */
  readonly embeddedRegistry: boolean
  /** Identifies the last state received from the servers. */
  readonly revision: string
  /** The key rotation in progress, or null. */
  readonly rotation: {
    readonly kind: 'psk' | 'ca'
    readonly stage: 'spread' | 'switch'
    /** The rotation is being rolled back. */
    readonly back: boolean
  } | null
  /** The names of revoked nodes. */
  readonly revoked: readonly string[]
}

/**
 * `absent`: not started. `done`: committed. `gone`: abandoned. `wrong`: failed verification. `stuck`: too slow for
 * peers to follow.
 */
export type DownloadState = 'absent' | 'open' | 'done' | 'gone' | 'wrong' | 'stuck'

/** This node's view of a shared download. */
export interface FlightView {
  readonly registry: string
  readonly digest: string
  /** This node's role: leader, follower or coordinating steward. */
  readonly role: 'lead' | 'follow' | 'steward'
  readonly steward: string | null
  /** The node that downloads from the registry or holds the blob, or null if this node does not know it. */
  readonly leader: string | null
  readonly parent: string | null
  readonly state: DownloadState
  /** For a steward, the highest offset of any participant. */
  readonly reachedBytes: number
  readonly sizeBytes: number | null
  /** The bytes that the known participants received from peers instead of the registry. */
  readonly savedBytes: number
  readonly participants: number
  /** For a steward, the distribution tree. */
  readonly tree: readonly {
    readonly node: string
    readonly parent: string | null
    readonly leads: boolean
    readonly reachedBytes: number
  }[]
}

/** A member's role in a flight, as far as this node knows. */
export interface PeerFlightView {
  readonly registry: string
  readonly digest: string
  /** `lead` means that the member downloads from the registry or holds the blob. */
  readonly role: 'lead' | 'follow'
  readonly parent: string | null
  readonly reachedBytes: number
  readonly sizeBytes: number | null
}

/** A peer that is avoided as a source for a while. */
export interface AvoidedView {
  readonly cause: AvoidCause
  /** The cause and its effect, in one sentence. */
  readonly reason: string
  readonly since: string
  readonly until: string
}

/** A peer that is quarantined for sending corrupt data. */
export interface QuarantineView {
  readonly name: string
  readonly peerId: string
  readonly since: string
  readonly until: string
  /** The blob that was corrupt. */
  readonly digest: string
  /** A short description of the evidence. */
  readonly reason: string
  /** The number of quarantines so far. */
  readonly times: number
}

/** A peer that reports having quarantined this node. */
export type AccusationView = Omit<QuarantineView, 'times'>

/** The state of replication under the `keep` setting. */
export interface KeepView {
  /** The server that manages replication, or null if none is available. */
  readonly by: string | null
  /** The number of under-replicated images. Only the managing server reports it. */
  readonly short?: number
}

export interface StatusView {
  readonly name: string
  readonly peerId: string
  readonly version: string
  readonly role: 'agent' | 'server'
  readonly zone: string
  readonly startedAt: string
  readonly uptimeMs: number
  /** Does this node take part in sharing, and if not, why. */
  readonly sharing: { readonly active: boolean; readonly reason: string }
  /** The `resolveTags` setting by registry, with `*` for the rest. Absent if peers resolve all tags. */
  readonly resolveTags?: Readonly<Record<string, ResolveTags>>
  /** The `private` setting, if any. `open` lists the air-gapped registries, which cannot authorize pulls. */
  readonly private?: { readonly images: 'auto' | readonly string[]; readonly open: readonly string[] }
  /** The subset of `problems` that concerns private images; absent if there are none. */
  readonly privateProblems?: readonly PrivateProblem[]
  readonly registryListen: readonly string[]
  readonly p2pListen: readonly string[]
  readonly udp: boolean
  readonly store: StoreStatus
  readonly members: Readonly<Record<'alive' | 'suspect' | 'stalled' | 'dead' | 'left', number>>
  readonly connections: number
  readonly registries: readonly RegistrySummary[]
  readonly certificates: readonly { readonly name: string; readonly notAfter: string }[]
  readonly imports?: ImportView
  /** Present on servers and on nodes that joined one. */
  readonly cluster?: ClusterStatusView
  /** Absent without `keep`. */
  readonly keep?: KeepView
  /** The shared downloads in progress. */
  readonly flights?: readonly FlightView[]
  /** Absent while nothing is shared. */
  readonly quarantine?: { readonly peers: readonly QuarantineView[]; readonly by: readonly AccusationView[] }
  /** The findings of `starling check` about containerd. Absent for other stores. */
  readonly containerd?: readonly CheckLine[]
  /** The subset of `problems` that concerns connections to peers. */
  readonly contacts?: readonly string[]
  /** The problems that need an operator's attention, one line each. */
  readonly problems: readonly string[]
  /** The same problems in the same order, with codes. Nodes before 0.3.0 omit it. */
  readonly problemDetails?: readonly Problem[]
}

export interface PeerView {
  readonly name: string
  readonly peerId: string
  readonly self: boolean
  readonly state: MemberState
  readonly incarnation: number
  readonly since: string
  readonly addresses: readonly string[]
  readonly registryPort: number
  readonly zone: string
  readonly role: string
  readonly version: string
  readonly registries: readonly string[]
  readonly registriesCount: number
  readonly digests: number
  readonly rttMs: number | null
  readonly connected: boolean
  /** Present if this node has quarantined the peer. */
  readonly quarantine?: QuarantineView
  /** Present while this node avoids the peer as a source. */
  readonly avoided?: AvoidedView
  /** The peer's roles in shared downloads, if any are known. */
  readonly flights?: readonly PeerFlightView[]
}

export interface ImageView {
  readonly reference: string
  readonly registry: string
  readonly repository: string
  /** Empty for an image that is named only by its digest. */
  readonly tag: string
  readonly digest: string
  readonly local: boolean
  /** The nodes that hold the manifest or index. A paged list shows at most 20. */
  readonly holders: readonly string[]
  /** The exact number of holders. The oldest nodes omit it. */
  readonly holdersCount?: number
  /** The nodes that hold the complete image for a platform that this node also has, or null if that is unknown. */
  readonly whole: readonly string[] | null
  readonly wholeCount?: number | null
}

/** Pagination parameters. Without a limit, the complete list is returned. */
export interface ListQuery {
  readonly limit?: number
  readonly offset?: number
  /** A case-insensitive substring to search for. */
  readonly search?: string
}

export interface PeersQuery extends ListQuery {
  readonly state?: MemberState
}

export interface Page<T> {
  /** The number of matches on all pages. */
  readonly total: number
  readonly items: readonly T[]
}

export interface WhereView {
  readonly query: string
  readonly digest: string | null
  /** Where a pull would get it now, and why, in one line. */
  readonly verdict: string
  /** The machine-readable verdict. */
  readonly code: WhereCode
  readonly holders: readonly {
    readonly registry: string
    readonly name: string
    readonly peerId: string
    readonly state: MemberState
    readonly self: boolean
    readonly zone: string
    readonly address: string
  }[]
  /** The nodes that hold the complete image for a platform that this node also has, or null if that is unknown. */
  readonly whole: readonly string[] | null
  /** For an undisputed tag, the number of nodes that announce it. A node announces the content before the tag. */
  readonly tagHolders?: number
  /** For a disputed tag, each digest and its number of holders. */
  readonly disputed: readonly { readonly digest: string; readonly holders: number }[]
}

/** The content that the cluster would lose with a node. Lists have at most 1,000 entries, but counts are exact. */
export interface DrainView {
  readonly name: string
  readonly peerId: string
  readonly state: MemberState
  readonly digests: number
  /** The digests that no other live node holds. */
  readonly onlyThereCount: number
  readonly onlyThere: readonly { readonly registry: string; readonly digest: string }[]
  /** The images whose only complete copy or only manifest is on that node. */
  readonly imagesCount: number
  readonly images: readonly string[]
  /** The references under which `images` are copied, each with its digest. Older nodes omit it. */
  readonly copyAs?: readonly string[]
  readonly verdict: string
  /** The machine-readable verdict. */
  readonly code: 'nothing-lost' | 'something-lost'
}

/** The outcome of a registry request that had an ID. */
export interface RequestView {
  readonly id: string
  readonly status: number
  readonly source: RequestSource
  /** The decision and its reason in one line. */
  readonly reason: string
  /** Absent before 0.3.0. */
  readonly reasonCode?: RequestReason
  /** The bytes that each peer served. */
  readonly shares: readonly PeerShare[]
  readonly bytes: number
  readonly durationMs: number
}

export interface ReadyView {
  readonly ready: boolean
  readonly reasons: readonly string[]
  /** Why containerd bypasses this mirror, if it is known to. */
  readonly passedBy?: string
}

/**
 * The actions that change state, by name. They are served only on the Unix socket, whose mode controls access. Each
 * maps a JSON request to a JSON response.
 * @throws StarlingError
 */
export type AdminActions = Readonly<Record<string, (body: unknown) => Promise<unknown>>>

/** The node's interface to the ops API. */
export interface NodeView {
  status(): StatusView
  peers(): readonly PeerView[]
  registries(): readonly RegistrySummary[]
  images(): readonly ImageView[]
  listPeers(query: PeersQuery): Page<PeerView>
  listRegistries(query: ListQuery): Page<RegistrySummary>
  /** With an empty query, this returns the same list as `images` without blocking the event loop. */
  listImages(query: ListQuery): Promise<Page<ImageView>>
  /** `query` is a digest or an image reference. @throws StarlingError DIGEST_INVALID, REFERENCE_INVALID */
  where(query: string): WhereView
  /**
   * Returns a recent request by its ID.
   * @throws StarlingError NOT_FOUND
   */
  request(id: string): RequestView
  /** `node` is a name or a PeerId. @throws StarlingError NOT_FOUND, USAGE where several nodes have the name */
  drainCheck(node: string): DrainView
  /** Like `drainCheck`, but reads manifests to find the images of which other nodes hold only some parts. */
  thoroughDrainCheck?(node: string): Promise<DrainView>
  transfers(): TransfersView
  spread(): SpreadsView
  history(): HistoryView
  /** The last hour of traffic on all nodes that respond in time. */
  activity(): Promise<ClusterActivityView>
  /** `query` as in `where`. @throws StarlingError DIGEST_INVALID, REFERENCE_INVALID */
  explain(query: string): Promise<ExplainView>
  /** Subscribes to events, first replaying the retained ones after `after`. Returns the function that unsubscribes. */
  follow(listener: (event: EventView) => void, after?: number): () => void
  ready(): ReadyView
  /** Prometheus text format, version 0.0.4. */
  metrics(): Promise<string>
}
