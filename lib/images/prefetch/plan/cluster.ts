import type { CatalogMark } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { BlobName } from '../../../base/core/lookup.ts'

/** The cluster as one node sees it. Nodes are named by their peer IDs. */
export interface PrefetchCluster {
  readonly self: string
  /** The registries that this node mirrors. */
  registries(): readonly string[]
  /** The other live nodes that announce a mark. */
  marked(mark: CatalogMark): readonly { readonly peerId: string; readonly value: number }[]
  /** The numbers of live nodes, including this one. */
  size(): { readonly near: number; readonly all: number }
  /** Whether a node is in this node's zone. */
  isNear(peerId: string): boolean
  /** The numbers of other live nodes that have a blob. */
  holders(registry: string, digest: Digest): { readonly near: number; readonly all: number }
  /** Whether this node shares a blob. */
  offers(registry: string, digest: Digest): boolean
  /** The repositories under which live nodes hold a build. */
  repositoriesOf(registry: string, digest: Digest): readonly string[]
  /** Whether any pod may pull a build. */
  isPublic(build: BlobName): boolean
  isExcluded(name: Omit<BlobName, 'digest'>): boolean
}

/** The catalog searches the marks of one repository in turn, so they are spread over 4,096 artificial ones. */
export const prefetchMark = (registry: string, hexKey: string, detail: string): CatalogMark => ({
  registry,
  repository: `starling/prefetch/${hexKey.slice(-3)}`,
  text: `prefetch 1 ${hexKey} ${detail}`,
})
