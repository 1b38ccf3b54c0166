import { mkdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { checksum, missingFolders, removePath, writePlanned } from './machine.ts'
import type { PlannedFile } from './plan.ts'

/** Records the paths that `starling install` created, so that `starling uninstall` can remove them. */
export interface InstallRecord {
  readonly version: 1
  /** Files and directories in creation order. */
  readonly made: readonly string[]
  /** Checksums of the files as written. Absent in records from before 0.1.0. */
  readonly written?: Readonly<Record<string, string>>
}

export const dataDir = '/var/lib/starling'
const file = join(dataDir, 'installed.json')

export async function readRecord(): Promise<InstallRecord | undefined> {
  try {
    const record = JSON.parse(await readFile(file, 'utf8')) as InstallRecord
    return record.version === 1 && Array.isArray(record.made) ? record : undefined
  } catch {
    return undefined
  }
}

/** Records paths before they are created, so that an interrupted installation can also be undone. */
async function note(paths: readonly string[], written: Readonly<Record<string, string>>): Promise<void> {
  const before = await readRecord()
  const record: InstallRecord = {
    version: 1,
    made: [...new Set([...(before?.made ?? []), ...paths])],
    written: { ...before?.written, ...written },
  }
  await mkdir(dataDir, { recursive: true, mode: 0o700 })
  await writePlanned({ path: file, text: `${JSON.stringify(record, undefined, 2)}\n`, mode: 0o600 })
}

/** @param isNew whether the file is being created; `starling uninstall` removes only such files */
export async function writeRecorded(planned: PlannedFile, isNew: boolean): Promise<void> {
  const made = isNew ? [...(await missingFolders(planned.path)), planned.path] : []
  await note(made, { [planned.path]: checksum(planned.text) })
  await writePlanned(planned)
}

export async function createRecordedDirectory(path: string): Promise<void> {
  const missing = await missingFolders(join(path, 'file'))
  if (missing.length === 0) return
  await note(missing, {})
  await mkdir(path, { recursive: true })
}

/** Removes the recorded paths in reverse order. Directories are removed only if empty. */
export async function removeRecorded({ made }: InstallRecord): Promise<void> {
  for (const path of made.toReversed()) if (path !== dirname(file)) await removePath(path)
}
