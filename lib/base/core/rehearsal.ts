// The questions of `kubectl starling rehearse` to a node, and its responses.

import { choice, flag, list, number, object, optional, type TypeOf, text } from './api/shape.ts'

/** A pull by one pod. The image is spelled as in the pod. */
export interface PullQuery {
  readonly image: string
  readonly namespace: string
  readonly pullSecrets: readonly string[]
  /** False if the pod names secrets, and none of them exists. */
  readonly hasCredentials: boolean
}

const obstacleSchema = object({
  /** `unchecked` means that the installation's settings put the fact out of a rehearsal's reach. */
  outcome: choice('fails', 'unknown', 'unchecked'),
  code: text,
  reason: text,
  fix: text,
})

/** Why a pod would not start, or why that cannot be determined. */
export type StartObstacle = TypeOf<typeof obstacleSchema>

/** The code of a node whose containerd does not use the mirror. */
export const bypassedCode = 'bypassed'

const blobSchema = object({
  registry: text,
  repository: text,
  digest: text,
  kind: choice('index', 'manifest', 'config', 'layer'),
  sizeBytes: number,
  /** The responding node has it. */
  isLocal: flag,
  /** The node has the layer's snapshot, so its own pull does not need the blob. */
  isUnpacked: optional(flag),
})

/** A part of a build, under the name with which holders serve it. */
export type NeededBlob = TypeOf<typeof blobSchema>

export const blobReadSchema = object({
  /** Whether any copy has the blob's digest. */
  isIntact: flag,
  /** The nodes whose copy has another digest. */
  corruptOn: list(text),
})

export type BlobRead = TypeOf<typeof blobReadSchema>

const credentialSchema = object({ name: text, uid: text })

const kubeletRecordSchema = object({
  /** With `unmounted`, the chart value `kubeletDir` is not set. With `none`, the kubelet has not pulled the image. */
  state: choice('unmounted', 'unreadable', 'none', 'pulled'),
  isForAnyPod: optional(flag),
  /** Those of the pod's namespace. */
  secrets: optional(list(credentialSchema)),
  serviceAccounts: optional(list(credentialSchema)),
  /** The kubelet also accepts any Secret with the same credentials as a recorded one. */
  hasSecrets: optional(flag),
})

/** The credentials with which a kubelet has pulled an image from one repository. */
export type KubeletRecord = TypeOf<typeof kubeletRecordSchema>

export const rehearsedPullSchema = object({
  obstacle: optional(obstacleSchema),
  /** The pull succeeds alone, but not while the pod of the query at one of these indexes waits on the node. */
  blockedBy: optional(list(number)),
  /** Only on request. */
  blobs: optional(list(blobSchema)),
  /** Present if the node has the image. */
  record: optional(kubeletRecordSchema),
})

/** A node's response to one query. */
export type RehearsedPull = TypeOf<typeof rehearsedPullSchema>
export type PullVerdict = Omit<RehearsedPull, 'record'>

/** The kubelet's key for an image: the pod's own spelling, without its tag and digest. */
export const recordedName = (image: string): string => image.replace(/@.*/, '').replace(/:[^:/]*$/, '')

/** The actions of the ops API. */
export interface RehearsalActions {
  'rehearse-pulls'(request: {
    readonly pulls: readonly PullQuery[]
    readonly listsBlobs: boolean
  }): Promise<{ readonly verdicts: readonly PullVerdict[] }>
  'rehearse-read'(blob: NeededBlob): Promise<BlobRead>
}

/** The longest time for which a node works on one request, including its pauses for pulls. */
export const rehearsalTimeoutMs = { 'rehearse-pulls': 600_000, 'rehearse-read': 3_600_000 }
