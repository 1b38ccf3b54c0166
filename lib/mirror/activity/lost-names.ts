// The images whose last holders are absent. Only a node that has seen those holders knows them, so later nodes query their peers.

import { type CatalogTag, nameOfImage } from '../../base/core/cluster.ts'
import { isDigest } from '../../base/core/digest.ts'
import type { Field, FieldWriter } from '../../base/core/wire.ts'

/** A response has at most this many names, each with a few of its holders. */
export const maxReportedLost = 500
const maxReportedHolders = 4
const maxEntrySizeBytes = 4096
const field = { registry: 1, repository: 2, tag: 3, digest: 4, holder: 5 } as const

export interface LostName extends Pick<CatalogTag, 'registry' | 'repository' | 'tag' | 'digest'> {
  /** Sorted. */
  readonly lastHolders: readonly string[]
}

export const lostKey = (image: Omit<LostName, 'lastHolders'>): string =>
  `${nameOfImage(image)} ${image.digest}`

export function writeLostName(writer: FieldWriter, name: LostName): void {
  for (const key of ['registry', 'repository', 'tag', 'digest'] as const) writer.string(field[key], name[key])
  writer.strings(field.holder, name.lastHolders.slice(0, maxReportedHolders))
}

/**
 * Returns no name if the entry lacks a digest.
 * @throws StarlingError WIRE_MALFORMED
 */
export function readLostName(entry: Field): LostName[] {
  const name = { registry: '', repository: '', tag: '', digest: '', lastHolders: [] as string[] }
  entry.fields(maxEntrySizeBytes, (part) => {
    if (part.number === field.registry) name.registry = part.string()
    else if (part.number === field.repository) name.repository = part.string()
    else if (part.number === field.tag) name.tag = part.string()
    else if (part.number === field.digest) name.digest = part.string()
    else if (part.number === field.holder) name.lastHolders.push(part.string())
  })
  const { digest } = name
  return isDigest(digest) ? [{ ...name, digest }] : []
}
