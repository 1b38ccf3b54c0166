// The format of the files that hold a node's evidence.

import type { Logger } from '../../base/core/ports.ts'
import { StateFile } from '../../base/system/state-file.ts'
import type { ImportProof } from './rules/image-access.ts'
import type { AccessVerdict } from './verdict.ts'

/**
 * Applies to each kind of evidence. The oldest entry is dropped. A public image without its entry counts as private, so this covers an
 * index and a manifest for each of a node's kept copies.
 */
export const maxEntries = 32_768

/** A name that counts as an import. */
export interface ImportEvidence {
  readonly proof: ImportProof
  /** `import`, or the `registry/repository` of the public image that root has renamed. Version 0.7.0 and earlier recorded none. */
  readonly basis: string | undefined
}

export type EvidenceDocument = Readonly<Record<string, unknown>>

export function rowsOf(verdicts: ReadonlyMap<string, AccessVerdict>): unknown[] {
  return Array.from(verdicts, ([key, one]) => [
    key,
    one.isPublic,
    one.atMs,
    one.isVerified,
    one.source,
    one.isForbidden,
    one.standing ?? 'current',
  ])
}

export function readVerdicts(rows: unknown): [string, AccessVerdict][] {
  const verdicts = new Map<string, AccessVerdict>()
  for (const [key, isPublic, atMs, isVerified, source, isForbidden, standing] of listOf(rows).map(listOf)) {
    if (typeof key !== 'string' || typeof atMs !== 'number') continue
    verdicts.set(key, {
      isPublic: isPublic === true,
      atMs,
      isVerified: isVerified === true,
      source: typeof source === 'string' ? source : undefined,
      isForbidden: isForbidden === true,
      standing: isPublic === true ? savedStanding(standing) : undefined,
    })
  }
  return [...verdicts]
}

export function listOf(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value.slice(-maxEntries) : []
}

export function jsonFile(path: string, what: string, log: Logger): StateFile<EvidenceDocument> {
  const encode = (document: EvidenceDocument) => `${JSON.stringify({ version: 1, ...document })}\n`
  const decode = (bytes: Buffer) => {
    const document = JSON.parse(bytes.toString('utf8')) as EvidenceDocument
    if (document.version !== 1) throw new Error('the format version is unknown')
    return document
  }
  return new StateFile(path, { what, maxSizeBytes: maxEntries * 1_024, encode, decode }, log)
}

/** Version 0.7.0 and earlier saved no standing. */
function savedStanding(standing: unknown): AccessVerdict['standing'] {
  if (standing === 'current') return undefined
  return standing === 'ended' ? standing : 'provisional'
}
