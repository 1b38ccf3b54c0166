// Reads `certs.d`.

import type { Stats } from 'node:fs'
import { lstat, readdir, readFile, readlink, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing, systemErrorCode } from '../../base/core/errors.ts'
import type { ReadFile } from './folder-origin.ts'
import { diskError } from './hosts-disk.ts'
import { type FoundFolder, hostsFolder } from './hosts-lookup.ts'
import { withOriginals } from './hosts-originals.ts'
import { isCertificateName } from './hosts-read.ts'
import { fileName, ownerOf } from './hosts-toml.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { linkTarget, standInTarget } from './link-paths.ts'
import { type MigratedFolder, migrateFolder } from './migration.ts'
import { folderMarkerName, isOwnName, keptName } from './own-names.ts'

const maxHostsSizeBytes = 1024 * 1024

interface ReadEntry extends MigratedFolder {
  /** The names of the operator's entries apart from hosts.toml. */
  readonly others?: readonly string[]
  /**
   * The targets of the directory's symbolic links, and the strings in its hosts.toml. Each can be the path of a file in another
   * directory.
   */
  readonly references?: readonly string[]
}

/**
 * Reads every subdirectory of `certsDir`, and determines what it has without Starling. A missing `certsDir` is treated as empty.
 * @throws StarlingError CONFIG_INVALID
 */
export async function readHosts(certsDir: string): Promise<FoundFolder[]> {
  const found: ReadEntry[] = []
  try {
    for (const entry of await readdir(certsDir, { withFileTypes: true })) {
      if (isOwnName(entry.name)) continue
      const state = await readEntry(certsDir, entry.name, entry.isSymbolicLink()).catch((error: unknown) => {
        // K3s may delete a directory while it is being read.
        if (systemErrorCode(error) === 'ENOENT') return undefined
        // Every new directory depends on this one.
        if (entry.name === hostsFolder('*')) throw error
        return { folder: entry.name, hosts: 'unusable', problem: diskError(error, certsDir) } as const
      })
      if (state !== undefined) found.push(state)
    }
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return []
    throw diskError(error, certsDir)
  }
  const references = found.flatMap(({ references = [] }) => references.filter((path) => path.includes('/')))
  const isRead = ({ folder, files = [], others = [] }: ReadEntry) =>
    files.some(isCertificateName) ||
    others.some((name) => references.some((path) => `${path}/`.includes(`/${folder}/${name}/`)))
  const read = found.map((dir) => ({ ...dir, isBare: !isRead(dir) }))
  return withOriginals(read, isK3sCertsDir(certsDir))
}

async function readEntry(certsDir: string, folder: string, isLink: boolean): Promise<ReadEntry> {
  const path = join(certsDir, folder)
  const linkOf = async (name: string) => ({
    text: await readlink(join(certsDir, name)),
    target: await linkTarget(certsDir, name),
  })
  const directoryLink = isLink ? await linkOf(folder) : undefined
  const stats = await targetOf(path)
  if (stats?.isDirectory() !== true) return { folder, hosts: 'unusable', directoryLink }
  const entries = await readdir(path, { withFileTypes: true })
  const fileLink = (name: string) =>
    entries.some((entry) => entry.name === name && entry.isSymbolicLink())
      ? linkOf(join(folder, name))
      : undefined
  const others = entries.filter(({ name }) => name !== fileName && !isOwnName(name))
  const names = entries.map(({ name }) => name)
  const hosts = await readHostsFile(join(path, fileName))
  // A stand-in has a link to every entry of its target.
  const links = isLink || standInTarget(folder) ? [] : entries.filter((entry) => entry.isSymbolicLink())
  const backup = await readHostsFile(join(path, keptName))
  const read: ReadEntry = {
    folder,
    directoryLink,
    hosts,
    hostsLink: await fileLink(fileName),
    backup: typeof backup === 'object' && ownerOf(backup.text) === 'foreign' ? backup : undefined,
    backupLink: await fileLink(keptName),
    files: others.filter((entry) => !entry.isDirectory()).map(({ name }) => name),
    others: others.map(({ name }) => name),
    references: [
      ...(typeof hosts === 'object' ? hosts.text.split(/["']/) : []),
      ...(await Promise.all(links.map(({ name }) => readlink(join(path, name)).catch(() => '')))),
    ],
    hasMarker: names.includes(folderMarkerName),
    isClosed: (stats.mode & 0o777) === 0o700,
    changedMs: stats.ctimeMs,
  }
  return migrateFolder(read, names, (name) => readHostsFile(join(path, name)))
}

/** `unusable` means a broken link, no regular file, or a file that is too large. */
export async function readHostsFile(path: string): Promise<ReadFile | 'absent' | 'unusable'> {
  const stats = await targetOf(path)
  if (stats === undefined) return (await statOf(path)) === undefined ? 'absent' : 'unusable'
  if (!stats.isFile() || stats.size > maxHostsSizeBytes) return 'unusable'
  const { mode, mtimeMs: modifiedMs, ctimeMs: changedMs } = stats
  return { text: await readFile(path, 'utf8'), mode: mode & 0o777, modifiedMs, changedMs }
}

/** Follows symbolic links, as containerd does. Undefined for a missing file or a broken link. */
async function targetOf(path: string): Promise<Stats | undefined> {
  return stat(path).catch((error: unknown) => {
    if (['ENOENT', 'ELOOP', 'ENOTDIR'].includes(systemErrorCode(error) ?? '')) return undefined
    throw error
  })
}

export async function statOf(path: string): Promise<Stats | undefined> {
  return lstat(path).catch(ignoreMissing)
}
