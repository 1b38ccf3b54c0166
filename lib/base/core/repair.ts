// The messages between `kubectl starling repair` and a node.

import { advice, shellWord } from './advice.ts'
import type { Digest } from './digest.ts'
import type { StoredBlob } from './image-writer.ts'

/** The manifest or the configuration of a carrier. */
export interface GeneratedContent {
  readonly mediaType: string
  readonly digest: Digest
  readonly bytes: Uint8Array
}

/** An image of a pod. */
export interface RepairTarget {
  /** As the pod spells it. */
  readonly name: string
  /** The build or the image ID that the kubelet reports for the container. An image volume has none. */
  readonly digest?: Digest | undefined
}

export interface MissingLayer extends StoredBlob {
  /** `peers` if the mirror serves the layer for the image's repository. */
  readonly source: 'registry' | 'peers'
}

/** The reasons why an image stays incomplete. docs/guides/repair.md explains each. */
export const repairFailures = [
  'NO_POD',
  'NOT_SHARED',
  'NOT_RETAINED',
  'NO_SPACE',
  'NODE_FAILED',
  'POD_REFUSED',
  'POD_FAILED',
  'CARRIER_MISSED',
  'REGISTRY_REFUSED',
  'REGISTRY_DOWN',
] as const

export interface RepairFailure {
  readonly code: (typeof repairFailures)[number]
  readonly detail: string
}

/** A node's view of one image. It is `complete` if any node has all layers, and `absent` if this node lacks its manifests. */
export type LayerSurvey =
  | { readonly state: 'complete' | 'unshared' | 'absent' }
  | {
      readonly state: 'incomplete'
      /** `repository@digest`, as containerd spells it. */
      readonly build: string
      readonly layers: readonly MissingLayer[]
      /** This node cannot store them. */
      readonly obstacle?: RepairFailure | undefined
    }

export interface RepairProgress {
  /** In the phase `carrier`, the node waits for a pod to pull that digest from the image's repository. */
  readonly phase: 'preparing' | 'carrier' | 'done' | 'failed'
  readonly carrier?: Digest | undefined
  /** The layers that have arrived. */
  readonly restored: readonly MissingLayer[]
  /** Includes the running downloads. */
  readonly receivedBytes: number
  readonly failure?: RepairFailure | undefined
}

/** A node's admin actions, each with its request and its response. */
export interface RepairActions {
  'repair-survey': [{ readonly images: readonly RepairTarget[] }, readonly LayerSurvey[]]
  /** `restored` has the layers that other nodes have just received. Responds like `repair-wait`. */
  'repair-start': [
    { readonly id: string; readonly image: RepairTarget; readonly restored: readonly Digest[] },
    RepairProgress,
  ]
  /** Responds when the phase has ended, or after a few seconds. A repair ends by itself if these requests cease. */
  'repair-wait': [{ readonly id: string; readonly phase: RepairProgress['phase'] }, RepairProgress]
  /** Removes the carrier. With `pullError`, the response has the cause of any missing layer. Null if the repair is unknown. */
  'repair-end': [{ readonly id: string; readonly pullError?: string | undefined }, RepairProgress | null]
}

/** The most images in one `repair-survey`. */
export const maxSurveyed = 40

export const bytesOf = (layers: readonly StoredBlob[]): number =>
  layers.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)

/**
 * The command that downloads an image's missing layers on a node.
 * @param socket containerd's, which on K3s and RKE2 is not the default of `ctr`
 */
export const fetchCommand = (name: string, socket?: string): string =>
  `ctr ${socket ? `--address ${shellWord(socket)} ` : ''}-n k8s.io content fetch --user USER ${name}`

/** The fix for an image of which no node has all layers. */
export const missingLayersFix = (name: string): string =>
  advice.either({
    pod: `run ${advice.plugin('repair')}`,
    host: `run ${fetchCommand(name, advice.containerdSocket())} on a node that uses it`,
  })
