import type { TagName, TagNote } from '../../base/core/cluster.ts'
import type { Digest } from '../../base/core/digest.ts'
import type { BlobName } from '../../base/core/lookup.ts'
import { createLru } from '../../base/core/lru.ts'
import type { TagCheck } from '../../base/core/tag-check.ts'
import type { RepositoryName } from '../access/rules/image-access.ts'
import type { PulledName } from '../access/rules/pulling-pods.ts'
import { keyOf } from '../access/verdict.ts'
import type { AttemptRecord } from './rules/retries.ts'

const maxNames = 2_048

export interface RequestedPart extends BlobName {
  readonly isManifest: boolean
}

/** A pull of a tag on this node, until its build arrives. */
export interface TagPull {
  readonly name: TagName
  readonly startedMs: number
  /** `unknown`: another mirror may respond in place of the registry. */
  readonly source: 'registry' | 'cluster' | 'unknown'
  /** The registry's build, if Starling has seen it. */
  readonly digest: Digest | undefined
  readonly check: TagCheck | undefined
  /** The cluster's notes at the start, because a holder may leave before the image is unpacked. */
  readonly notes: readonly TagNote[]
  /** The place of the registry's response among those notes. */
  readonly sequence: number
  /** The last part that containerd has requested in vain. */
  unserved?: RequestedPart & { readonly atMs: number }
}

/** This node's recent pulls of one tag or digest. */
export interface PulledNameRecord {
  readonly name: PulledName
  /** The kubelet's attempts and retries. See `PullAttempts`. */
  attempts?: AttemptRecord
  /** The last pull of a tag, until its build arrives. See `TagPulls`. */
  tagPull?: TagPull | undefined
  /** The build that the cluster has resolved the name to, until it arrives. See `ServedPulls`. */
  served?: { readonly digest: Digest; complete(): void } | undefined
}

export const pulledNameOf = ({ registry, repository, tag }: TagName): PulledName => ({
  registry,
  repository,
  reference: tag,
})

/** A digest stands in the place of the tag. */
export const tagOf = ({ registry, repository, reference }: PulledName): TagName => ({
  registry,
  repository,
  tag: reference,
})

/** One record for each name that this node has recently pulled. */
export class PullRecords {
  readonly #records = createLru<string, PulledNameRecord>(maxNames)

  peek(name: PulledName): PulledNameRecord | undefined {
    return this.#records.peek(keyOf(name))
  }

  /** Returns the record for a change, and makes it the latest. */
  touch(name: PulledName): PulledNameRecord {
    const record = this.peek(name) ?? { name }
    this.#records.set(keyOf(name), record)
    return record
  }

  /** The latest first. A request by digest names no tag, so it may belong to any record of its repository. */
  list(only?: RepositoryName): PulledNameRecord[] {
    const isWanted = ({ name }: PulledNameRecord) =>
      only === undefined || (name.repository === only.repository && name.registry === only.registry)
    return this.#records.values().filter(isWanted).toArray()
  }
}
