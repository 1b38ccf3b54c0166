import { readFile } from 'node:fs/promises'
import { join } from 'node:path'

/**
 * Reads a CA file that hosts.toml names. A pod sees few of its host's files, so the chart copies these below
 * `STARLING_HOST_CA_DIR`. Returns an empty string if the file is unreadable.
 */
export async function readHostCa(
  file: string,
  copiesDir = process.env.STARLING_HOST_CA_DIR,
): Promise<string> {
  const read = (path: string) => readFile(path, 'utf8').catch(() => '')
  return (await read(file)) || (copiesDir === undefined ? '' : read(join(copiesDir, file)))
}
