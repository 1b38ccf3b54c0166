/**
 * A mark is a node's statement about itself, such as "I have pinned this import". It travels as a grant for the digest of its text.
 * No manifest has that digest, so it opens nothing. lib/CATALOG.md lists all marks.
 */
import { hash } from 'node:crypto'
import type { CatalogMark, CatalogService } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import type { PeerId } from '../../../base/core/peer-id.ts'
import { tagKey } from './elements.ts'
import { grantTags } from './listed-names.ts'
import type { ReplicaState } from './replica-state.ts'

/** A value replaces the end of the digest. */
const valueDigits = 12

const digestOf = (text: string) => `sha256:${hash('sha256', `starling mark 1\n${text}`)}`

export function markGrant({ registry, repository, text, value }: CatalogMark) {
  const end = value === undefined ? '' : Math.min(value, 16 ** valueDigits - 1).toString(16)
  const digest = (
    end === '' ? digestOf(text) : digestOf(text).slice(0, -valueDigits) + end.padStart(valueDigits, '0')
  ) as Digest
  return { registry, repository, digest, kind: 'presumed' } as const
}

/** The live peers that announce a mark. */
export function markedPeers({ tags, origins }: ReplicaState, mark: CatalogMark): PeerId[] {
  const { repository, digest, kind } = markGrant(mark)
  const id = tags.table.find(tagKey({ repository, tag: grantTags[kind], digest }))
  const holders = id < 0 ? [] : [...tags.postings.holders(id)].map((index) => origins.at(index))
  return holders.flatMap((origin) => (origin.live && origin !== origins.self ? origin.peerId : []))
}

/** Implements `CatalogService.markValues`. */
export function markValues(
  { tags, origins }: ReplicaState,
  repository: string,
): ReturnType<CatalogService['markValues']> {
  return (text) => {
    const found = []
    for (const id of tags.withPrefix(repository, grantTags.presumed, digestOf(text).slice(0, -valueDigits))) {
      const value = Number.parseInt(tags.digest(id).slice(-valueDigits), 16)
      for (const index of tags.postings.holders(id)) {
        const { live, peerId } = origins.at(index)
        if (live) found.push({ peerId, value })
      }
    }
    return found
  }
}
