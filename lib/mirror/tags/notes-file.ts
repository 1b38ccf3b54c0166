import { join } from 'node:path'
import { type TagName, type TagNote, tagNoteKinds } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import { isObject } from '../../base/core/is-object.ts'
import type { Logger } from '../../base/core/ports.ts'
import { StateFile } from '../../base/system/state-file.ts'

export const maxNotes = 32_768

export interface OwnNote extends TagName, TagNote {
  /** The tag for `served`, and otherwise the image's key in the store. After a rollback, 0.16.0 rejects the file without it. */
  readonly key: string
  /** Announced as a note of the kind `public`. */
  readonly isPublic?: boolean | undefined
  /** For the kind `imported`: whether Starling has imported the build. A pull erases the labels that show it. */
  readonly isByStarling?: boolean | undefined
  /** For an import: the note on the build that the name had before. */
  readonly replaced?: TagNote | undefined
}

export interface SavedNotes {
  /** When this node first took notes. An older import counts as preloaded. Version 0.8.0 omits it. */
  readonly sinceMs?: number | undefined
  readonly notes: readonly OwnNote[]
}

/** This node's tag notes on disk. The format has a separate list for the kind `found`. */
export function notesFile(dataDir: string, log: Logger): StateFile<SavedNotes> {
  const format = {
    what: 'notes on tags',
    maxSizeBytes: maxNotes * 1_024,
    encode({ sinceMs, notes }: SavedNotes) {
      const lists = Object.groupBy(notes, ({ kind }) => (kind === 'found' ? 'found' : 'notes'))
      return `${JSON.stringify({ version: 1, sinceMs, notes: [], ...lists })}\n`
    },
    decode(bytes: Buffer): SavedNotes {
      const {
        version,
        sinceMs,
        notes,
        found = [],
      } = JSON.parse(bytes.toString('utf8')) as Record<string, unknown>
      const all = [notes, found].flat()
      if (version !== 1 || !all.every(isOwnNote))
        throw new Error('the file is malformed or has an unknown version')
      return { sinceMs: typeof sinceMs === 'number' ? sinceMs : undefined, notes: all }
    },
  }
  return new StateFile(join(dataDir, 'tag-notes'), format, log)
}

function isOwnNote(value: unknown): value is OwnNote {
  if (!isObject(value)) return false
  const { key, registry, repository, tag, replaced = value } = value
  return (
    [key, registry, repository, tag].every((text) => typeof text === 'string') &&
    [value, replaced].every(isNote)
  )
}

function isNote(value: unknown): value is TagNote {
  if (!isObject(value)) return false
  const { kind, digest, sequence } = value
  return (
    tagNoteKinds.some((known) => known === kind) &&
    typeof digest === 'string' &&
    isDigest(digest) &&
    Number.isSafeInteger(sequence) &&
    Number(sequence) >= 0
  )
}
