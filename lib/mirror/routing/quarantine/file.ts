import { join } from 'node:path'
import { isDigest } from '../../../base/core/digest.ts'
import { isPeerId } from '../../../base/core/peer-id.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { jsonList, StateFile } from '../../../base/system/state-file.ts'
import { evidences } from './evidence.ts'
import { maxRecords, type QuarantineRecord } from './list.ts'

const maxFileSizeBytes = 2 ** 20
const maxNameLength = 256

/** The list of peers in quarantine on disk. */
export function quarantineFile(dataDir: string, log: Logger): StateFile<readonly QuarantineRecord[]> {
  const format = {
    what: 'peers in quarantine',
    maxSizeBytes: maxFileSizeBytes,
    ...jsonList('peers', isRecord, maxRecords),
  }
  return new StateFile(join(dataDir, 'quarantine'), format, log)
}

function isRecord(value: unknown): value is QuarantineRecord {
  const record = (value ?? {}) as Partial<Record<keyof QuarantineRecord, unknown>>
  const { peerId, name, sinceMs, untilMs, digest, evidence, times } = record
  return (
    typeof peerId === 'string' &&
    isPeerId(peerId) &&
    typeof name === 'string' &&
    name.length <= maxNameLength &&
    [sinceMs, untilMs, times].every((number) => Number.isSafeInteger(number) && Number(number) > 0) &&
    Number(untilMs) >= Number(sinceMs) &&
    typeof digest === 'string' &&
    isDigest(digest) &&
    evidences.some((known) => known === evidence)
  )
}
