// Restores the directories that releases have written. fixtures/README.md describes the recordings.

import { hash } from 'node:crypto'
import { chmod, mkdir, symlink, writeFile } from 'node:fs/promises'
import { join } from 'node:path'

/** A link, a file, or otherwise a directory. `mode` is octal, and `bytes` is hexadecimal. */
interface RecordedEntry {
  readonly link?: string
  readonly mode?: string
  readonly text?: string
  readonly bytes?: string
}

/** The entries by relative path, with each directory before its contents. */
export type RecordedFiles = Readonly<Record<string, RecordedEntry>>

/** @param values the text for each `<name>` that stands for a key, a path or an address */
export async function restoreFiles(
  dir: string,
  files: RecordedFiles,
  values: Readonly<Record<string, string>> = {},
): Promise<void> {
  for (const [name, { link, mode = '', text, bytes }] of Object.entries(files)) {
    const path = join(dir, name)
    if (link !== undefined) {
      await symlink(link, path)
      continue
    }
    if (text !== undefined) await writeFile(path, filledIn(text, values))
    else if (bytes !== undefined) await writeFile(path, bytes, 'hex')
    else await mkdir(path, { recursive: true })
    await chmod(path, mode)
  }
}

/** The checksum of a hosts.toml covers the lines below it, and so depends on the values. */
function filledIn(recorded: string, values: Readonly<Record<string, string>>): string {
  const text = recorded.replaceAll(/<(\w+)>/g, (placeholder, name) => values[name] ?? placeholder)
  return text.replace(/<checksum>\n(.*)/s, (_, rest) => `${hash('sha256', rest)}\n${rest}`)
}
