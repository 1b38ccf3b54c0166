import type { MessagePort } from 'node:worker_threads'
import type { BlobSource } from '../../../base/core/content-store.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { RegistryEndpoint } from '../../../base/core/peer.ts'
import type { ServerCredentials } from '../http/server.ts'
import type { RegistryCredentials, RegistryLimits, RegistryTuning } from '../limits.ts'
import type { RecentBytesMemory } from '../transfer/recent-bytes.ts'
import type { SharedFlowMemory } from '../transfer/shared-flow.ts'
import type { StallFlag } from './control-channel.ts'

/** Start data of a worker thread. */
export interface RegistryWorkerData {
  readonly listen: readonly RegistryEndpoint[]
  readonly credentials: RegistryCredentials
  readonly source: BlobSource
  readonly limits: RegistryLimits
  /** The directory of chunk maps. If undefined, local content is not verified. */
  readonly mapsPath: string | undefined
  /** Identifies the worker in metrics and shared counters. */
  readonly index: number
  readonly uploads: SharedFlowMemory
  readonly downloads: SharedFlowMemory
  readonly stall: StallFlag
  readonly controlPort: MessagePort
}

/** The settings of the listener for new nodes. */
export interface BootListening {
  readonly endpoints: readonly RegistryEndpoint[]
  readonly credentials: ServerCredentials
  /** The accepted client certificates. */
  readonly clientsPem: string
  /** See `BootGate`. */
  readonly awayUntilMs: Float64Array
}

/**
 * `revoked`: a client has presented a key that is not accepted. `untrusted`: it has rejected this node's certificate. For both, `detail`
 * is its address. `unbound`: the worker cannot listen, for the reason in `detail`.
 */
export interface BootEvent {
  readonly kind: 'revoked' | 'untrusted' | 'unbound'
  readonly detail: string
}

/** Main thread → worker. */
export type ToWorker =
  /** Opens or updates the listener for new nodes. Undefined closes it. */
  | { readonly type: 'boot'; readonly listening: BootListening | undefined }
  | { readonly type: 'credentials'; readonly credentials: RegistryCredentials }
  | { readonly type: 'source'; readonly source: BlobSource }
  /** New limits for transfers that start later. */
  | { readonly type: 'tune'; readonly tuning: RegistryTuning }
  /** New flight buffers. They are sent as a message, because a worker's start data is never garbage-collected. */
  | { readonly type: 'passing'; readonly passing: RecentBytesMemory }
  | { readonly type: 'collect-garbage' }
  /** Requests verification of a local blob. */
  | { readonly type: 'inspect'; readonly digest: Digest }
  /** Announces that other workers are taking over. */
  | { readonly type: 'retire' }
  | { readonly type: 'stop'; readonly graceMs: number }

/** Worker → main thread. */
export type FromWorker =
  | { readonly type: 'listening' }
  | { readonly type: 'boot'; readonly event: BootEvent }
  | {
      readonly type: 'failed'
      readonly code: string | undefined
      readonly message: string
      readonly hint: string | undefined
    }
  | {
      readonly type: 'log'
      readonly level: 'debug' | 'info' | 'warn' | 'error'
      readonly fields: object
      readonly message: string
    }
  | { readonly type: 'metrics'; readonly changes: readonly MetricChange[] }

export interface MetricChange {
  readonly kind: 'count' | 'observe' | 'set'
  readonly name: `starling_${string}`
  readonly value: number
  readonly labels: Readonly<Record<string, string>>
}
