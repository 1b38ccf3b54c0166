// The input and the output of `reconcile`.

import type { Build, Entry, Removal } from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { DiskUsage } from '../../../base/core/disk-space.ts'
import { absenceMs } from '../../copies/plan/long-lived.ts'
import type { ImportCluster, Mark } from './copies.ts'
import type { BuildBlob } from './space.ts'

/** The times for which a condition must last before a node acts on it. */
export const delaysMs = {
  /** Lets an announcement reach every node. */
  announcement: 5000,
  /** Lets a node that has just started announce its pins. */
  start: 15_000,
  /** Lets a node that is down return with its copies. A build with only one copy left does not wait for that. */
  absence: absenceMs,
} as const

export interface LocalImports {
  /** The store's names, by their `canonicalName`. */
  readonly tags: ReadonlyMap<string, readonly { readonly name: string; readonly target: Digest }[]>
  readonly pins: readonly Build[]
}

/** An instruction of `kubectl starling import` to take or to give up a copy. The node follows it without an election or a delay. */
export type CopyRole = 'hold' | 'release'

export type Change =
  /** `pin` stores a pinned copy, and `tag` only moves the node's tag to the build. Both download the missing blobs. */
  | {
      readonly type: 'pin' | 'tag'
      readonly build: Build
      /** The change sets the node's tag. */
      readonly isTagged: boolean
      /** That tag already exists, with any target. */
      readonly isUpdate: boolean
    }
  | { readonly type: 'unpin'; readonly build: Build }
  /** `digests` finds the copies that were pulled without the tag. */
  | ({ readonly type: 'remove'; readonly digests: readonly Digest[] } & Removal)

export interface NodeFacts {
  /** The entries from all sources, after `mergeEntries`. */
  readonly entries: readonly Entry[]
  /** The names whose removal this node has yet to apply, with the digests of their builds. */
  readonly removing: ReadonlyMap<string, readonly Digest[]>
  readonly local: LocalImports
  readonly cluster: ImportCluster
  readonly platform: string
  readonly disk: DiskUsage | undefined
  /** Undefined until the manifests of a build in `Plan.inspect` have been read. */
  readonly blobsOf: (build: Build) => readonly BuildBlob[] | undefined
  /** Whether the plugin may still be passing an entry to its first holders. */
  readonly isNew: (build: Build) => boolean
  /** By the `keyOf` of their builds. */
  readonly roles: ReadonlyMap<string, CopyRole>
  /** Whether a change has just failed, so that another node should take the copy. */
  readonly isPaused: (change: Change) => boolean
  /** The `since` of the previous plan. */
  readonly since: ReadonlyMap<string, number>
  /** Monotonic time, which measures the delays. */
  readonly nowMs: number
  /** Unix time, which gives the nodes' ages. */
  readonly wallMs: number
}

/** This node's view of one build, for the reports. Each duration is the time for which its condition has held, or -1 while it is false. */
export interface BuildState {
  readonly build: Build
  /** The live nodes with a pinned copy. */
  readonly pinned: readonly string[]
  /** The peers that pin another build in its place. */
  readonly differing: readonly string[]
  /** The live nodes whose tag does not name the build. */
  readonly outdated: readonly string[]
  /** `differing` is not empty. */
  readonly differsMs: number
  /** The live nodes lack a blob of the build. */
  readonly lostMs: number
  /** The build has too few pinned copies, or every node needs one and this node has none. */
  readonly shortMs: number
  /** This node's tag does not name the build. */
  readonly outdatedMs: number
}

export interface Plan {
  /** The most urgent first. */
  readonly changes: Change[]
  /** The builds whose blobs the next plan should know. */
  readonly inspect: Build[]
  /** All of this node's announcements, which replace those of the previous plan. */
  readonly marks: Mark[]
  readonly states: BuildState[]
  /** The time at which each current condition began. */
  readonly since: Map<string, number>
}
