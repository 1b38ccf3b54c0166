// Reads `certs.d`.

import type { Dirent, Stats } from 'node:fs'
import { lstat, readdir, readFile, readlink, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing, systemErrorCode } from '../../base/core/errors.ts'
import { isProbeName } from '../../base/core/probe-name.ts'
import type { ReadFile, ReadFolder } from './folder-origin.ts'
import { diskError } from './hosts-disk.ts'
import { type FoundFolder, hostsFolder } from './hosts-lookup.ts'
import { withOriginals } from './hosts-originals.ts'
import { isCertificateName } from './hosts-read.ts'
import { beforeOf, fileName, ownerOf, recordOf } from './hosts-toml.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { linkTarget, standInTarget } from './link-paths.ts'

/** No registry host starts with a dot, so containerd ignores these temporary names. */
export const scratchPrefix = '.starling-'
/**
 * The operator's file, which a generated one has replaced. It preserves the inode or the link, and versions up to 0.12.0 need it after a
 * rollback. Those versions also kept earlier files, with a numeric suffix.
 */
export const keptName = 'hosts.toml.kept-by-starling'
/** Marks a `certs.d` that Starling created. */
export const createdMarkerName = '.made-by-starling'
/** Marks a subdirectory that Starling created, in case its hosts.toml is deleted. Versions up to 0.12.0 remove it as a temporary file. */
export const folderMarkerName = `${scratchPrefix}made`
/** Begins the name of a directory that was set aside. See ignored-files.ts. */
export const asidePrefix = '_starling-kept.'
const maxHostsSizeBytes = 1024 * 1024

/** The directory from which a set-aside one comes. Undefined for any other name. */
export const asideOwner = (name: string) =>
  name.startsWith(asidePrefix) ? /^(.+)@[0-9a-f]{6}$/.exec(name.slice(asidePrefix.length))?.[1] : undefined

export const isBackupName = (name: string) => name.replace(/\.\d+$/, '') === keptName

/** Whether a name in `certs.d` or a subdirectory is Starling's. */
export const isOwnName = (name: string) =>
  ['.starling', createdMarkerName, asidePrefix].some((start) => name.startsWith(start)) ||
  isBackupName(name) ||
  isProbeName(name)

interface ReadEntry extends ReadFolder {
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
  const isClosed = (stats.mode & 0o777) === 0o700
  return {
    folder,
    directoryLink,
    hosts,
    hostsLink: await fileLink(fileName),
    backup: await readBackup(path, names),
    backupLink: await fileLink(keptName),
    files: others.filter((entry) => !entry.isDirectory()).map(({ name }) => name),
    others: others.map(({ name }) => name),
    references: [
      ...(typeof hosts === 'object' ? hosts.text.split(/["']/) : []),
      ...(await Promise.all(links.map(({ name }) => readlink(join(path, name)).catch(() => '')))),
    ],
    hasMarker: names.includes(folderMarkerName),
    isMisjudged: isClosed && (await hasCopyFromCreation(path, folder, others)),
    isClosed,
    changedMs: stats.ctimeMs,
  }
}

/** Whether a copy of an earlier hosts.toml, such as `hosts.toml.bak`, shows that Starling created this directory. */
async function hasCopyFromCreation(
  dir: string,
  folder: string,
  entries: readonly Dirent[],
): Promise<boolean> {
  for (const { name } of entries.filter((entry) => entry.name.includes('hosts'))) {
    const file = await readHostsFile(join(dir, name)).catch(() => undefined)
    if (typeof file !== 'object' || recordOf(file.text)?.directory !== folder) continue
    if (beforeOf(file.text) === 'nothing') return true
  }
  return false
}

/** Two nodes of 0.12.0 on one directory could back up each other's files. The operator's is then the latest numbered one. */
async function readBackup(dir: string, names: readonly string[]): Promise<ReadFile | undefined> {
  const numberOf = (name: string) => Number(name.slice(keptName.length + 1))
  const numbered = names.filter((name) => name !== keptName && isBackupName(name))
  for (const name of [keptName, ...numbered.sort((a, b) => numberOf(b) - numberOf(a))]) {
    const file = await readHostsFile(join(dir, name))
    if (typeof file !== 'object') return undefined
    if (ownerOf(file.text) === 'foreign') return file
  }
  return undefined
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
