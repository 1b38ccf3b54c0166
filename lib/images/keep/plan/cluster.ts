// A node's view of the other copies. A *keeper* is a node with a complete kept copy, which it announces with marks.

import type { CatalogMark } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { type KeptImage, type KeptTag, manifestOf } from '../../../base/core/kept-image.ts'
import type { BlobName } from '../../../base/core/lookup.ts'
import type { MemberRecord } from '../../../base/core/peer.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'

export type KeepNode = Pick<MemberRecord, 'peerId' | 'name' | 'zone' | 'createdMs'>

export interface KeepCluster {
  readonly self: KeepNode
  /** The registries that this node mirrors. */
  registries(): readonly string[]
  /** The live nodes that can keep images of a registry, including this one. Empty if this node does not mirror it. */
  nodes(registry: string): readonly KeepNode[]
  /** The live nodes that announce a mark, including this one. */
  marked(mark: CatalogMark): readonly { readonly node: KeepNode; readonly value: number }[]
  /** The live nodes that have all of these blobs. */
  holders(image: BlobName, blobs: readonly Digest[]): readonly PeerId[]
  /** The digests that live nodes have under a tag of the image's repository. */
  builds(image: BlobName, tag: string): readonly Digest[]
  /** The time of the newest tag note on a build, or 0. Undefined if the nodes write no notes for its registry. */
  notedMs(build: BlobName, tag: string): number | undefined
  /** See `TagNotes.formerTags`. */
  formerTags(build: BlobName): readonly KeptTag[]
}

/** The catalog searches the marks of one repository in turn, so they are spread over 4,096 artificial ones. */
export const marksRepository = (digest: Digest) => `starling/keep/${digest.slice(-3)}`
export const nodesRepository = 'starling/keep/nodes'

const mark = ({ registry, repository, digest }: BlobName, detail: string): CatalogMark => ({
  registry,
  repository: marksRepository(digest),
  text: `kept ${repository}@${digest} ${detail}`,
})

/** Stands for any platform of a build. Its value is the last use. */
export const buildMark = (build: BlobName) => mark(build, build.digest)
/** Its value is the last use. */
export const copyMark = (image: BlobName & Pick<KeptImage, 'path'>) => mark(image, manifestOf(image))
/** Its value is `KeptTag.atMs`. */
export const tagMark = (build: BlobName, tag: string) => mark(build, `tag ${tag}`)
/** Its value is the last use by that user, or by any. */
export const userMark = (build: BlobName, id = '*') => mark(build, `user ${id}`)
/** A container has used the build, but no node keeps it. */
export const unkeptMark = (build: BlobName): CatalogMark => ({ value: 1, ...mark(build, 'used') })

/** A container of the build is running. An empty path stands for any platform. */
export const runningMark = (image: BlobName & Pick<KeptImage, 'path'>): CatalogMark => ({
  value: 1,
  ...mark(image, `runs ${manifestOf(image)}`),
})
/** The node's other marks are complete, so a missing one is a fact. */
export const reportingMark = (registry: string): CatalogMark => ({
  registry,
  repository: nodesRepository,
  text: 'reports its use',
  value: 1,
})
/** The value of a repair's `claimMark`. It precedes the claims of all kept copies, also on its own node. */
export const repairClaim = 2
/** The node is downloading a blob that no node has from the registry. */
export const claimMark = (registry: string, digest: Digest, value = 1): CatalogMark => ({
  value,
  ...mark({ registry, repository: '*', digest }, 'claimed'),
})

/** Returns the nodes that announce `reportingMark` for a registry, and whether those are all. It caches its results. */
export function reportersOf(cluster: KeepCluster) {
  const known = new Map<string, { readonly peers: ReadonlySet<PeerId>; readonly areAll: boolean }>()
  return (registry: string) =>
    known.getOrInsertComputed(registry, () => {
      const peers = new Set(cluster.marked(reportingMark(registry)).map(({ node }) => node.peerId))
      return { peers, areAll: cluster.nodes(registry).every(({ peerId }) => peers.has(peerId)) }
    })
}

/** The users of a build, and the tags under which they can pull it. */
export function recordMarks({ users = [], ...image }: KeptImage): CatalogMark[] {
  return [
    ...users.slice(0, 1).map(({ lastUsedMs }) => ({ value: lastUsedMs, ...userMark(image) })),
    ...users.map(({ id, lastUsedMs }) => ({ value: lastUsedMs, ...userMark(image, id) })),
    ...image.tags.map(({ tag, atMs }) => ({ ...tagMark(image, tag), value: atMs })),
  ]
}

export function marksOf(copy: KeptImage): CatalogMark[] {
  const marks = copy.path.length === 0 ? [copyMark(copy)] : [copyMark(copy), buildMark(copy)]
  return [...recordMarks(copy), ...marks.map((one) => ({ ...one, value: copy.lastUsedMs }))]
}

/** The marks of an image in use that no node keeps. */
export function unkeptMarks(image: KeptImage): CatalogMark[] {
  return [unkeptMark(image), ...(image.users ? recordMarks(image) : [])]
}

/**
 * Whether a copy may have a tag in the store. It yields to every build that may be newer, so that no node of any version sees an old
 * copy dispute a tag. The tag returns if that build leaves the cluster.
 */
export function isNewestBuild(image: KeptImage, { tag, atMs }: KeptTag, cluster: KeepCluster): boolean {
  const { registry, repository } = image
  const timesOf = (digest: Digest) => {
    const build = { registry, repository, digest }
    const announced = cluster.marked(tagMark(build, tag)).map(({ value }) => value)
    return announced.concat(cluster.notedMs(build, tag) ?? [])
  }
  return cluster.builds(image, tag).every((digest) => {
    if (digest === image.digest) return true
    const times = timesOf(digest)
    const leadMs = Math.max(atMs, ...timesOf(image.digest)) - Math.max(...times)
    return times.length > 0 && (leadMs > 0 || (leadMs === 0 && image.digest < digest))
  })
}
