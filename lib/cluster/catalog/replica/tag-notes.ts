/**
 * Tag notes travel like marks, as grants for a digest that no manifest has. That digest is a truncated hash of the statement,
 * followed by the note's sequence number.
 */
import { hash } from 'node:crypto'
import { type Grant, type TagName, type TagNote, tagNoteKinds } from '../../../base/core/cluster.ts'
import type { Digest } from '../../../base/core/digest.ts'
import { grantTags } from './listed-names.ts'
import type { ReplicaState } from './replica-state.ts'

const sequenceDigits = 10

function prefixOf(tag: string, { kind, digest }: Omit<TagNote, 'sequence'>): string {
  const statement = hash('sha256', `starling tag note 1\n${kind} ${tag} ${digest}`)
  return `sha256:${statement.slice(0, -sequenceDigits)}`
}

export function noteGrant({ registry, repository, tag, ...note }: TagName & TagNote): Grant {
  const sequence = Math.min(note.sequence, 16 ** sequenceDigits - 1)
  const digest = `${prefixOf(tag, note)}${sequence.toString(16).padStart(sequenceDigits, '0')}` as Digest
  return { registry, repository, digest, kind: 'presumed' }
}

/** Implements `CatalogService.peerTagNotes`. */
export function findTagNotes(
  { tags, origins }: ReplicaState,
  { repository, tag }: TagName,
  digests: readonly Digest[],
): TagNote[] {
  const statements = digests.flatMap((digest) => tagNoteKinds.map((kind) => ({ kind, digest })))
  const byPrefix = new Map(statements.map((statement) => [prefixOf(tag, statement), statement]))
  return tags.named(repository, grantTags.presumed).flatMap((id) => {
    const digest = tags.digest(id)
    const statement = byPrefix.get(digest.slice(0, -sequenceDigits))
    if (statement === undefined || tags.postings.countIn(id, origins.othersMask) === 0) return []
    return { ...statement, sequence: Number.parseInt(digest.slice(-sequenceDigits), 16) }
  })
}
