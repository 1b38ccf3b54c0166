import type { ExplainOutcome, StepCode } from './explain-codes.ts'
import type { RequestSource, WhereCode } from './lookup.ts'
import type { RequestReason } from './request-reason.ts'

/** The JSON types of the ops API for `explain`, `transfers`, `history` and `events`. */

/** A node's traffic in bytes, by source. */
export interface TrafficView {
  /** Served from the node's own store. */
  readonly here: number
  readonly neighbours: number
  /** Downloaded from the registry. */
  readonly upstream: number
  /** Uploaded to peers. */
  readonly given: number
}

export interface HistoryView {
  /** The length of one time slot. */
  readonly stepMs: number
  /** The slots since the node started, oldest first. The last one is still open. */
  readonly slots: readonly ({
    readonly at: string
    readonly requests: number
    /** Requests that fell back to the registry. */
    readonly misses: number
  } & TrafficView)[]
}

/** The last hour of traffic on all nodes that responded. */
export interface ClusterActivityView extends TrafficView {
  readonly asked: number
  readonly answered: number
  readonly nodes: readonly ({
    readonly name: string
    readonly peerId: string
    /** The node's current upload rate. */
    readonly bytesPerSecond: number
  } & TrafficView)[]
}

/** One request for a manifest or blob. `missed` means that containerd fell back to the registry. */
export interface TransferView {
  /** A sequence number that restarts with the node. */
  readonly id: number
  readonly state: 'running' | 'done' | 'broken' | 'missed'
  readonly registry: string | null
  readonly repository: string
  /** The requested tag or digest. */
  readonly target: string
  readonly source: RequestSource
  /** The peers that served data, in order. */
  readonly from: readonly string[]
  /** The requesting peer, or null for a local client. */
  readonly client: string | null
  readonly bytes: number
  readonly sizeBytes: number | null
  readonly startedAt: string
  readonly durationMs: number
  /** The routing decision and its reason, in one line. */
  readonly reason: string
  /** Absent before 0.3.0. */
  readonly reasonCode?: RequestReason
}

export interface TransfersView {
  readonly running: readonly TransferView[]
  /** Recently finished requests, newest first. */
  readonly recent: readonly TransferView[]
}

/** The steps that a pull on this node would take now. */
export interface ExplainView {
  readonly query: string
  readonly digest: string | null
  /** Which nodes hold the digest. */
  readonly code: WhereCode
  /** The machine-readable verdict. Absent before 0.3.0, like the code of a step. */
  readonly outcome?: ExplainOutcome
  /** One line: where the bytes would come from, and why. */
  readonly verdict: string
  readonly steps: readonly {
    /** `hosts`: the hosts.toml in use. `rule`: the matching configuration rule. `order`: the ranking of holders. */
    readonly step: 'hosts' | 'rule' | 'tag' | 'content' | 'order' | 'fallback'
    readonly state: 'good' | 'warning' | 'bad'
    readonly code?: StepCode
    readonly text: string
  }[]
  /** The image's manifests, config and layers. Empty if no node serves the manifest. */
  readonly content: readonly {
    readonly digest: string
    readonly kind: 'index' | 'manifest' | 'config' | 'layer'
    readonly sizeBytes: number | null
    readonly here: boolean
    /** The names of up to 100 peers that hold it. */
    readonly holders: readonly string[]
    readonly holdersCount: number
  }[]
  /** This node's recent requests for the image, newest first. */
  readonly last: readonly TransferView[]
}

/** An entry in the event stream. */
export interface EventView {
  /** A sequence number that restarts with the node. */
  readonly id: number
  readonly at: string
  readonly kind: 'member' | 'image' | 'pull' | 'spread' | 'warning'
  readonly code:
    | 'joined'
    | 'left'
    | 'died'
    | 'returned'
    | 'appeared'
    | 'gone'
    | 'begun'
    | 'done'
    | 'broken'
    | 'missed'
    | 'raised'
    | 'cleared'
  /** A node name, reference or digest. For a warning, its first words. */
  readonly subject: string
  /** For a pull that is `missed` or `broken`: the code of the request that caused the event. */
  readonly reasonCode?: RequestReason
  /** A one-line description. */
  readonly text: string
}
