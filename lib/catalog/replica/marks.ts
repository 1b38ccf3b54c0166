/**
 * A mark is a node's statement about itself, such as "I have pinned this import". It travels as a grant for the digest of its text.
 * No manifest has that digest, so it opens nothing, and version 0.6.0 replicates it without showing it.
 */
import { hash } from 'node:crypto'
import type { CatalogMark } from '../../core/cluster.ts'
import type { Digest } from '../../core/digest.ts'
import type { PeerId } from '../../core/peer-id.ts'
import { tagKey } from './elements.ts'
import { grantTags } from './listed-names.ts'
import type { ReplicaState } from './replica-state.ts'

export function markGrant({ registry, repository, text }: CatalogMark) {
  const digest = `sha256:${hash('sha256', `starling mark 1\n${text}`)}` as Digest
  return { registry, repository, digest, kind: 'presumed' } as const
}

/** The live peers that announce a mark. */
export function markedPeers({ tags, origins }: ReplicaState, mark: CatalogMark): PeerId[] {
  const { repository, digest, kind } = markGrant(mark)
  const id = tags.table.find(tagKey({ repository, tag: grantTags[kind], digest }))
  const holders = id < 0 ? [] : [...tags.postings.holders(id)].map((index) => origins.at(index))
  return holders.flatMap((origin) => (origin.live && origin !== origins.self ? origin.peerId : []))
}
