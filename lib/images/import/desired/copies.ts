// Counts the copies of a build, from one node's view of the cluster.

import type { Build } from '../../../base/archive/import-entries.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { ImportNode } from './placement.ts'
import { type BuildBlob, blobsOf, platformFor } from './space.ts'

/** A node's announcements about a build. `keeps` stands for a pin of any build with the same name and platforms. */
export type MarkKind = 'pinned' | 'copying' | 'offered' | 'keeps' | 'outdated'

export interface Mark {
  readonly kind: MarkKind
  readonly build: Build
}

export interface ImportCluster {
  readonly self: ImportNode
  /** The other live nodes. */
  readonly peers: readonly ImportNode[]
  /** Some member is down, and may return with its copies. */
  readonly hasAbsentNodes: boolean
  /** The names of the live nodes that have all of these blobs of a build. */
  holders(build: Pick<Build, 'name' | 'via' | 'digest'>, blobs: readonly Digest[]): readonly string[]
  /** The names of the live nodes that have a tag, with its target there. */
  tagged(name: string): readonly { readonly node: string; readonly digest: Digest }[]
  /** The other live nodes that announce a mark. */
  marked(mark: Mark): readonly ImportNode[]
  /** Whether the local store has a blob. */
  isStored(digest: Digest): boolean
  /** Whether no platform of the local copy is complete and free of corrupt blobs. */
  isDamaged(build: Build): boolean
}

/** The text that identifies a mark in the catalog. It omits the revision, so that a pin counts for any import of the same build. */
export function markText({ kind, build: { name, platforms, digest } }: Mark): string {
  return `import ${kind} ${name} ${platforms.toSorted()} ${kind === 'keeps' ? '' : digest}`
}

/** The blobs that a complete copy has. If the manifests are unknown, that is only the root. */
export function requiredBlobs(build: Build, blobs: readonly BuildBlob[] | undefined): Digest[] {
  return blobs?.flatMap(({ digest, isOptional }) => (isOptional ? [] : digest)) ?? [build.digest]
}

/** Whether this node has every platform of a build, undamaged. */
export function isCompleteHere(
  build: Build,
  blobs: readonly BuildBlob[] | undefined,
  cluster: ImportCluster,
): boolean {
  return requiredBlobs(build, blobs).every(cluster.isStored) && !cluster.isDamaged(build)
}

/** Whether the live nodes together have every blob of this machine's platform, or of any platform if it runs none. */
export function isObtainable(
  build: Build,
  blobs: readonly BuildBlob[] | undefined,
  machine: string,
  cluster: ImportCluster,
): boolean {
  const own = platformFor(build, machine)
  const platforms = own !== undefined || build.platforms.length === 0 ? [own] : build.platforms
  const isHeld = (digest: Digest) => cluster.isStored(digest) || cluster.holders(build, [digest]).length > 0
  return platforms.some((one) => requiredBlobs(build, blobs && blobsOf(blobs, one)).every(isHeld))
}
