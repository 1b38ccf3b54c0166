/**
 * Tells Starling's own files in a data directory from the operator's, such as archives and backups. A file that no pattern
 * matches is never deleted.
 */
import { readdir, rm, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { trustFileNames } from '../../base/config/trust-files.ts'
import { ignoreMissing } from '../../base/core/errors.ts'
import { obsoleteFiles } from '../../base/system/data-dir.ts'

const uuid = '[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}'
const anyOf = (...names: readonly string[]) => names.map(RegExp.escape).join('|')
const lockFiles = String.raw`lock(?:\.\d+\.${uuid}|\.stale\.\d+)?|\.probe-${uuid}`
const trustFolders = anyOf('trust', 'issued')

/** The manual's cleanup commands list these too. */
export const stateFiles = [
  'attestations',
  'catalog',
  'catalog-epoch',
  'cluster.json',
  'declared-outages',
  'identity.new',
  'imports.json',
  'installed.json',
  'lazy-layers.json',
  'lost-images',
  'members',
  'node-password',
  'public-images',
  'quarantine',
  'registries',
  'registry-rates',
  'registry-responses',
  'tag-notes',
  'traffic',
  'withheld',
  ...obsoleteFiles,
]

/** Each directory of Starling, by its relative path, and the files or links in it. They include what a crash leaves behind. */
const layout = (
  [
    ['', String.raw`${anyOf(...stateFiles)}|${lockFiles}|(?:${trustFolders})(?:\.${uuid})?`],
    [String.raw`server|\.server-${uuid}`, anyOf('state.json', 'node-token', 'server-token')],
    [String.raw`(?:${trustFolders})\.d`, ''],
    [String.raw`(?:${trustFolders})\.d/(?:\.[0-9a-f-]+-)?${uuid}`, anyOf(...Object.values(trustFileNames))],
    ['import', String.raw`${anyOf('state.json', 'cancelled')}|${lockFiles}|spread-${uuid}\.txt`],
    ['chunk-maps', String.raw`(?:[0-9a-f]{64}|copy)(?:\.${uuid})?`],
    ['images', ''],
  ] as const
).map(([dir, files]) => ({
  dir: new RegExp(`^(?:${dir})$`),
  files: new RegExp(String.raw`^(?:${files})(?:\.new)?$`),
}))

/**
 * Deletes Starling's files, and each of its directories that is then empty. Follows no link inside the data directory.
 * @returns the paths that remain. A directory of the operator counts as one.
 */
export async function removeDataFiles(dataDir: string, relativeDir = ''): Promise<string[]> {
  const path = join(dataDir, relativeDir)
  const own = layout.find(({ dir }) => dir.test(relativeDir))
  if (own === undefined) return [path]
  const entries = (await readdir(path, { withFileTypes: true }).catch(ignoreMissing)) ?? []
  const remaining: string[] = []
  for (const entry of entries) {
    if (entry.isDirectory())
      remaining.push(...(await removeDataFiles(dataDir, join(relativeDir, entry.name))))
    else if (own.files.test(entry.name)) await rm(join(path, entry.name), { force: true })
    else remaining.push(join(path, entry.name))
  }
  // This also fails for a mount point or a link, which are the operator's.
  await rmdir(path).catch(() => undefined)
  return remaining
}
