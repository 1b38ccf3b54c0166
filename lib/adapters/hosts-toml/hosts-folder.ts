// Reads `certs.d`.

import type { Stats } from 'node:fs'
import { lstat, readdir, readFile, readlink, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing, systemErrorCode } from '../../base/core/errors.ts'
import { isProbeName } from '../../base/core/probe-name.ts'
import { diskError } from './hosts-disk.ts'
import { type FoundFolder, hostsFolder } from './hosts-lookup.ts'
import { type ReadFile, type ReadFolder, withOriginals } from './hosts-originals.ts'
import { fileName, ownerOf } from './hosts-toml.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { linkTarget } from './link-paths.ts'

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
const maxHostsSizeBytes = 1024 * 1024

/** Whether a name in `certs.d` or a subdirectory is Starling's. */
export const isOwnName = (name: string) =>
  ['.starling', keptName, createdMarkerName].some((start) => name.startsWith(start)) || isProbeName(name)

/**
 * Reads every subdirectory of `certsDir`, and determines what it has without Starling. A missing `certsDir` is treated as empty.
 * @throws StarlingError CONFIG_INVALID
 */
export async function readHosts(certsDir: string): Promise<FoundFolder[]> {
  const found: ReadFolder[] = []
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
  return withOriginals(found, isK3sCertsDir(certsDir))
}

async function readEntry(certsDir: string, folder: string, isLink: boolean): Promise<ReadFolder> {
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
  return {
    folder,
    directoryLink,
    hosts: await readHostsFile(join(path, fileName)),
    hostsLink: await fileLink(fileName),
    backup: await readBackup(path, names),
    backupLink: await fileLink(keptName),
    files: others.filter((entry) => !entry.isDirectory()).map(({ name }) => name),
    isBare: others.length === 0,
    hasMarker: names.includes(folderMarkerName),
    changedMs: stats.ctimeMs,
  }
}

/** Two nodes of 0.12.0 on one directory could back up each other's files. The operator's is then the latest numbered one. */
async function readBackup(dir: string, names: readonly string[]): Promise<ReadFile | undefined> {
  const numberOf = (name: string) => Number(name.slice(keptName.length + 1))
  const numbered = names.filter((name) => name.startsWith(`${keptName}.`))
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
