// The two places in which a node finds entries: the mounted ConfigMap, and its own data directory.

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { parseJson } from '../../../base/archive/documents.ts'
import {
  type Entry,
  maxImports,
  maxRemovals,
  parseEntry,
  parseEntryList,
} from '../../../base/archive/import-entries.ts'
import { readSmallFile } from '../../../base/config/config-files.ts'
import { isDigest } from '../../../base/core/digest.ts'
import type { Logger } from '../../../base/core/ports.ts'
import { StateFile } from '../../../base/system/state-file.ts'
import type { SavedEntries } from './reconciler.ts'
import { textsIn } from './survey.ts'

/** Concurrent commands can leave replaced entries, which the next command deletes. */
const maxFiles = 2 * (maxImports + maxRemovals)

/** Reads one entry from each file. A missing directory is empty. */
export async function readEntryDirectory(dir: string): Promise<{ entries: Entry[]; invalid: string[] }> {
  // The kubelet's own names start with two dots.
  const names = (await readdir(dir).catch(() => [])).filter((name) => !name.startsWith('.')).sort()
  const found = { entries: [] as Entry[], invalid: names.slice(maxFiles) }
  for (const name of names.slice(0, maxFiles)) {
    const file = await readSmallFile(join(dir, name), 'CONFIG_INVALID').catch(() => undefined)
    const entry = file && parseEntry(parseJson(file.content))
    if (entry === undefined) found.invalid.push(name)
    else found.entries.push(entry)
  }
  return found
}

export function entriesFile(dataDir: string, log: Logger): StateFile<SavedEntries> {
  const decode = (bytes: Buffer) => {
    const { entries, removing, digests } = JSON.parse(bytes.toString())
    const names = textsIn(removing)
    return {
      entries: parseEntryList(entries),
      removing: names,
      digests: Object.fromEntries(names.map((name) => [name, textsIn(digests?.[name]).filter(isDigest)])),
    }
  }
  const format = { what: 'imports', maxSizeBytes: 8 * 2 ** 20, encode: JSON.stringify, decode }
  return new StateFile<SavedEntries>(join(dataDir, 'imports.json'), format, log)
}
