import { randomUUID } from 'node:crypto'
import type { Stats } from 'node:fs'
import { lstat, readdir, readFile, stat } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { ignoreMissing, systemErrorCode } from '../../base/core/errors.ts'
import { isProbeName } from '../../base/core/probe-name.ts'
import { diskError, type HostsDisk } from './hosts-disk.ts'
import { type FoundFolder, isForeign } from './hosts-lookup.ts'
import type { HostsOperation } from './hosts-plan.ts'
import { isK3sCertsDir } from './k3s-rules.ts'
import { linkTarget } from './link-target.ts'

const fileName = 'hosts.toml'
/** No registry host starts with a dot, so containerd ignores these temporary names. */
const scratchPrefix = '.starling-'
/** The backup of a file that Starling replaced. Older backups get a numeric suffix. */
const keptName = 'hosts.toml.kept-by-starling'
const changedName = 'hosts.toml.changed-by-hand'
/** Marks a `certs.d` that Starling created. */
const createdMarkerName = '.made-by-starling'
/** Copies of the TLS files with which containerd connects to the mirror. */
export const mirrorFileNames = { ca: '.starling.ca.pem', client: '.starling.client.pem' } as const
/**
 * Hard links to those copies, beside each hosts.toml that names them. Versions up to 0.11.0 take them for temporary files, so a
 * rollback leaves no key behind.
 */
export const mirrorLinkNames = { ca: '.starling-ca.pem', client: '.starling-client.pem' } as const
const linkNames: readonly string[] = Object.values(mirrorLinkNames)
const ownFileNames = [createdMarkerName, ...Object.values(mirrorFileNames)]
const maxHostsSizeBytes = 1024 * 1024

/**
 * Reads every subdirectory of `certsDir`. A missing `certsDir` is treated as empty.
 * @throws StarlingError CONFIG_INVALID
 */
export async function readHosts(certsDir: string): Promise<FoundFolder[]> {
  const found: FoundFolder[] = []
  try {
    for (const entry of await readdir(certsDir, { withFileTypes: true })) {
      const path = join(certsDir, entry.name)
      if (
        entry.name.startsWith(scratchPrefix) ||
        ownFileNames.includes(entry.name) ||
        isProbeName(entry.name)
      )
        continue
      const isFolder = entry.isDirectory() || (await targetOf(path))?.isDirectory() === true
      const target = entry.isSymbolicLink() ? await linkTarget(certsDir, entry.name) : undefined
      const linked = target === undefined ? {} : { isLink: true, link: { target } }
      if (!isFolder) {
        found.push({ folder: entry.name, hosts: 'unusable', ...linked })
        continue
      }
      // K3s may delete a directory while it is being read.
      const state = await readFolder(entry.name, path).catch(ignoreMissing)
      if (state !== undefined)
        found.push({ ...state, isLink: !entry.isDirectory(), isK3s: isK3sCertsDir(certsDir), ...linked })
    }
  } catch (error) {
    if (systemErrorCode(error) === 'ENOENT') return []
    throw diskError(error, certsDir)
  }
  return found
}

async function readFolder(name: string, path: string): Promise<FoundFolder> {
  const entries = await readdir(path, { withFileTypes: true })
  const files = entries
    .filter((entry) => !entry.isDirectory() && entry.name !== fileName && !isOurs(entry.name))
    .map((entry) => entry.name)
  const kept = await readHostsFile(join(path, keptName))
  const hosts = await readHostsFile(join(path, fileName))
  const state = { folder: name, hosts, kept: typeof kept === 'object' ? kept : undefined, files }
  const isLink = (file: string) => entries.some((entry) => entry.name === file && entry.isSymbolicLink())
  const link = [fileName, keptName].find(isLink)
  if (link === undefined || (link === keptName && isForeign(hosts))) return state
  const target = await linkTarget(dirname(path), join(name, link))
  return target === undefined ? state : { ...state, link: { target, isBackup: link === keptName } }
}

function isOurs(name: string): boolean {
  return [scratchPrefix, keptName, changedName].some((start) => name.startsWith(start))
}

async function readHostsFile(path: string): Promise<FoundFolder['hosts']> {
  const stat = await targetOf(path)
  if (stat === undefined) return (await statOf(path)) === undefined ? 'absent' : 'unusable'
  if (!stat.isFile() || stat.size > maxHostsSizeBytes) return 'unusable'
  return { text: await readFile(path, 'utf8'), mode: stat.mode & 0o777 }
}

/** Follows symbolic links, as containerd does. Undefined for a missing file or a broken link. */
async function targetOf(path: string): Promise<Stats | undefined> {
  return stat(path).catch((error: unknown) => {
    if (['ENOENT', 'ELOOP'].includes(systemErrorCode(error) ?? '')) return undefined
    throw error
  })
}

async function statOf(path: string): Promise<Stats | undefined> {
  return lstat(path).catch(ignoreMissing)
}

/**
 * Removes temporary files of interrupted runs from `certsDir` and its subdirectories.
 * @throws StarlingError CONFIG_INVALID
 */
export async function clearScratch(certsDir: string, disk: HostsDisk): Promise<void> {
  try {
    await disk.removeTree(temporarySibling(certsDir))
    for (const entry of await readdir(certsDir, { withFileTypes: true })) {
      const path = join(certsDir, entry.name)
      if (entry.name.startsWith(scratchPrefix)) {
        if (isAbandoned(entry.name)) await disk.removeTree(path)
      } else if (entry.isDirectory() && !isProbeName(entry.name)) {
        const inners = (await readdir(path)).filter((name) => !linkNames.includes(name))
        for (const inner of inners) if (isAbandoned(inner)) await disk.removeTree(join(path, inner))
        const isBusy = inners.some((inner) => inner.startsWith(scratchPrefix) && !isAbandoned(inner))
        if (inners.includes(keptName) && !isBusy) await removeRedundantBackup(path, disk)
      }
    }
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw diskError(error, certsDir)
  }
}

/** Removes a backup that is a hard link to the current file, left by a crash between backup and replacement. */
async function removeRedundantBackup(folder: string, disk: HostsDisk): Promise<void> {
  const [current, kept] = [await statOf(join(folder, fileName)), await statOf(join(folder, keptName))]
  if (current === undefined || current.ino !== kept?.ino) return
  await disk.removeFile(join(folder, keptName))
  await disk.sync(folder)
}

/**
 * Whether a temporary file is abandoned. The PID matters because a node and `starling configure` may write
 * concurrently.
 */
function isAbandoned(name: string): boolean {
  if (!name.startsWith(scratchPrefix)) return false
  const pid = Number.parseInt(name.slice(scratchPrefix.length), 10)
  return !Number.isInteger(pid) || pid === process.pid || !isProcess(pid)
}

function isProcess(pid: number): boolean {
  try {
    process.kill(pid, 0)
    return true
  } catch (error) {
    return systemErrorCode(error) === 'EPERM'
  }
}

/**
 * Applies a plan, one directory at a time.
 * @throws StarlingError DISK_FULL, CONFIG_INVALID
 */
export async function applyHosts(
  certsDir: string,
  operations: readonly HostsOperation[],
  disk: HostsDisk,
): Promise<void> {
  if (operations.length === 0) return
  try {
    if (operations.some(({ type }) => type === 'write')) await makeCertsDir(certsDir, disk)
    for (const operation of operations) {
      const folder = join(certsDir, operation.folder)
      if (operation.type === 'remove') await removeHosts(certsDir, folder, operation, disk)
      else if (operation.createFolder) await createHosts(certsDir, folder, operation, disk)
      else await replaceHosts(folder, operation, disk)
      await disk.sync(certsDir)
    }
  } catch (error) {
    throw diskError(error, certsDir)
  }
}

/**
 * Atomically writes a file with mode 0600 to the top level of `certsDir`, unless it is already there.
 * @throws StarlingError DISK_FULL, CONFIG_INVALID
 */
export async function writeToCertsDir(
  certsDir: string,
  name: string,
  text: string,
  disk: HostsDisk,
): Promise<void> {
  const path = join(certsDir, name)
  try {
    const current = await readHostsFile(path)
    if (typeof current === 'object' && current.text === text && current.mode === 0o600) return
    await makeCertsDir(certsDir, disk)
    const scratch = scratchIn(certsDir)
    await disk.writeNew(scratch, text, 0o600)
    await disk.rename(scratch, path)
    await disk.sync(certsDir)
  } catch (error) {
    throw diskError(error, certsDir)
  }
}

/** @throws StarlingError CONFIG_INVALID */
export async function removeFromCertsDir(certsDir: string, name: string, disk: HostsDisk): Promise<void> {
  const path = join(certsDir, name)
  try {
    if ((await statOf(path)) !== undefined) await disk.removeFile(path)
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw diskError(error, certsDir)
  }
}

const namesLinks = (text: string) => linkNames.some((name) => text.includes(name))

/** Links a subdirectory of `certs.d` to the current copies. */
async function linkCopies(folder: string, disk: HostsDisk): Promise<void> {
  for (const kind of ['ca', 'client'] as const) {
    const [copy, link] = [join(dirname(folder), mirrorFileNames[kind]), join(folder, mirrorLinkNames[kind])]
    const wanted = await statOf(copy)
    if (wanted === undefined || wanted.ino === (await statOf(link))?.ino) continue
    const scratch = scratchIn(folder)
    // The directory may be on another file system.
    await disk.link(copy, scratch).catch(async (error: unknown) => {
      if (systemErrorCode(error) !== 'EXDEV') throw error
      if (!(await isSameText(copy, link).catch(ignoreMissing)))
        await disk.writeNew(scratch, await readFile(copy, 'utf8'), 0o600)
    })
    await disk.rename(scratch, link).catch(ignoreMissing)
    await disk.sync(folder)
  }
}

/**
 * Renews the links of each hosts.toml that names them, and removes the others. K3s may delete a directory meanwhile.
 * @throws StarlingError DISK_FULL, CONFIG_INVALID
 */
export async function updateLinks(certsDir: string, disk: HostsDisk): Promise<void> {
  for (const { folder, hosts, isLink } of await readHosts(certsDir)) {
    if (hosts === 'unusable' || isLink) continue
    const dir = join(certsDir, folder)
    if (hosts !== 'absent' && namesLinks(hosts.text))
      await linkCopies(dir, disk)
        .catch(ignoreMissing)
        .catch((error) => Promise.reject(diskError(error, certsDir)))
    else for (const name of linkNames) await removeFromCertsDir(dir, name, disk)
  }
}

/**
 * Removes `certs.d` if Starling created it and it is now empty.
 * @throws StarlingError CONFIG_INVALID
 */
export async function removeEmptyCertsDir(certsDir: string, disk: HostsDisk): Promise<void> {
  try {
    const scratch = temporarySibling(certsDir)
    const names = await readdir(certsDir)
    if (names.length !== 1 || names[0] !== createdMarkerName) return
    // Rename first, so that a crash cannot leave the directory without its marker.
    await disk.rename(certsDir, scratch)
    await disk.removeFile(join(scratch, createdMarkerName))
    await disk.removeEmpty(scratch)
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw diskError(error, certsDir)
  }
}

type Write = Extract<HostsOperation, { type: 'write' }>
type Remove = Extract<HostsOperation, { type: 'remove' }>

const temporarySibling = (certsDir: string) =>
  join(dirname(certsDir), `${scratchPrefix}${basename(certsDir)}`)
const scratchIn = (folder: string) => join(folder, `${scratchPrefix}${process.pid}-${randomUUID()}`)

/** Creates the directory and its marker atomically. */
async function makeCertsDir(certsDir: string, disk: HostsDisk): Promise<void> {
  if ((await statOf(certsDir)) !== undefined) return
  const scratch = temporarySibling(certsDir)
  await disk.removeTree(scratch)
  await disk.makeFolder(scratch)
  await disk.writeNew(join(scratch, createdMarkerName), '', 0o600)
  await disk.rename(scratch, certsDir)
}

/** Creates the directory and its file atomically, because even an empty directory overrides `_default`. */
async function createHosts(
  certsDir: string,
  folder: string,
  { text, mode }: Write,
  disk: HostsDisk,
): Promise<void> {
  const scratch = scratchIn(certsDir)
  await disk.makeFolder(scratch)
  await disk.writeNew(join(scratch, fileName), text, mode)
  if (namesLinks(text)) await linkCopies(scratch, disk)
  await disk.sync(scratch)
  try {
    await disk.rename(scratch, folder)
  } catch (error) {
    // A node and `starling configure` may apply the same plan concurrently.
    const isTaken = ['ENOTEMPTY', 'EEXIST'].includes(systemErrorCode(error) ?? '')
    const current = isTaken && (await readHostsFile(join(folder, fileName)))
    if (typeof current !== 'object' || current.text !== text) throw error
    await disk.removeTree(scratch)
  }
}

async function replaceHosts(folder: string, { text, mode, keep }: Write, disk: HostsDisk): Promise<void> {
  const scratch = scratchIn(folder)
  await disk.writeNew(scratch, text, mode)
  if (namesLinks(text)) await linkCopies(folder, disk)
  // Another program may have written its own file since the plan was made. The next run merges the backup.
  const current = await readHostsFile(join(folder, fileName))
  if (keep || isForeign(current)) await backUp(folder, keptName, disk)
  await disk.rename(scratch, join(folder, fileName))
  await disk.sync(folder)
}

/** Backs up hosts.toml as a hard link called `name`. An existing backup gets a numeric suffix. */
async function backUp(folder: string, name: string, disk: HostsDisk): Promise<void> {
  const [path, backupPath] = [join(folder, fileName), join(folder, name)]
  const [current, backup] = [await lstat(path), await statOf(backupPath)]
  if (backup?.ino === current.ino) return
  // A tool that repeatedly writes the same content must not fill the directory with backups.
  if (backup?.isFile() === true && backup.size === current.size && (await isSameText(path, backupPath)))
    return
  if (backup !== undefined) {
    let number = 1
    while ((await statOf(`${backupPath}.${number}`)) !== undefined) number += 1
    await disk.rename(backupPath, `${backupPath}.${number}`)
  }
  await disk.link(path, backupPath)
  await disk.sync(folder)
}

async function isSameText(a: string, b: string): Promise<boolean> {
  return (await readFile(a, 'utf8')) === (await readFile(b, 'utf8'))
}

async function removeHosts(
  certsDir: string,
  folder: string,
  operation: Remove,
  disk: HostsDisk,
): Promise<void> {
  const path = join(folder, fileName)
  if (operation.keep) await backUp(folder, changedName, disk)
  const names = await readdir(folder)
  if (operation.leave === 'file' && names.includes(keptName)) {
    await disk.rename(join(folder, keptName), path)
    await disk.sync(folder)
    return
  }
  if (operation.leave !== 'nothing' || names.some((name) => name !== fileName && !linkNames.includes(name))) {
    await disk.removeFile(path)
    await disk.sync(folder)
    return
  }
  const scratch = scratchIn(certsDir)
  await disk.rename(folder, scratch)
  for (const name of names) await disk.removeFile(join(scratch, name))
  await disk.removeEmpty(scratch)
}
