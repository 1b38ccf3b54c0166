// Applies a plan. Every step is a rename, so a crash leaves the old state or the new one. A directory that has changed since it was read
// is skipped, because the plan would undo that change.

import { readdir, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { type StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { diskError, type HostsDisk } from './hosts-disk.ts'
import { readHostsFile, statOf } from './hosts-folder.ts'
import type { FoundFolder, HostsText } from './hosts-lookup.ts'
import { type HostsOperation, mustOpen } from './hosts-plan.ts'
import { isCertificateName } from './hosts-read.ts'
import { makeCertsDir, replaceLink, scratchIn, writeAtomically } from './hosts-scratch.ts'
import { fileName } from './hosts-toml.ts'
import { removeCreated } from './ignored-files.ts'
import { standInLink } from './link-paths.ts'
import { folderMarkerName, keptName } from './own-names.ts'
import { linkFiles } from './stand-ins.ts'

/** Another program has changed the directory since it was read. */
class ChangedError extends Error {}

export interface AppliedHosts {
  /** One error for each directory that could not be changed. */
  readonly errors: readonly StarlingError[]
  /** Some directory has changed meanwhile, and needs a new plan. */
  readonly isOutdated: boolean
}

/** A failure in one directory stops only the operations that depend on it. */
export async function applyHosts(
  certsDir: string,
  operations: readonly HostsOperation[],
  disk: HostsDisk,
): Promise<AppliedHosts> {
  const errors: StarlingError[] = []
  const failed = new Set<string>()
  let isOutdated = false
  const attempt = async ({ folder, after }: HostsOperation, act: () => Promise<void>) => {
    if ([folder, ...after].some((name) => failed.has(name))) return void failed.add(folder)
    await act().catch((error: unknown) => {
      failed.add(folder)
      const isRace = ['ENOENT', 'ENOTEMPTY', 'EEXIST'].includes(systemErrorCode(error) ?? '')
      if (error instanceof ChangedError || isRace) isOutdated = true
      else errors.push(diskError(error, join(certsDir, folder)))
    })
  }
  if (operations.some(({ type }) => type === 'write'))
    await makeCertsDir(certsDir, disk).catch((error: unknown) => Promise.reject(diskError(error, certsDir)))

  const late: HostsOperation[] = []
  for (const operation of operations) {
    const { interim, after } = operation
    const isLate =
      interim !== undefined ||
      late.some(({ folder }) => after.includes(folder) && operation.type === 'remove')
    if (interim !== undefined) await attempt(operation, () => write(certsDir, operation, interim, disk))
    else if (!isLate) await attempt(operation, () => finish(certsDir, operation, disk))
    if (isLate) late.push(interim === undefined ? operation : afterInterim(operation, interim))
  }
  if (late.some(({ folder }) => !failed.has(folder))) await disk.settle()
  for (const operation of late) await attempt(operation, () => finish(certsDir, operation, disk))
  return { errors, isOutdated }
}

function afterInterim(operation: HostsOperation, hosts: HostsText): HostsOperation {
  const { folder, state, standIn } = operation
  const liveLink = standIn && standInLink(state?.link?.text ?? '', standIn)
  return { ...operation, state: { folder, ...state, hosts, liveLink, isReplaced: true } }
}

function finish(certsDir: string, operation: HostsOperation, disk: HostsDisk): Promise<void> {
  return operation.type === 'write'
    ? write(certsDir, operation, operation.file, disk)
    : restore(certsDir, operation.state, disk)
}

async function write(
  certsDir: string,
  operation: HostsOperation,
  file: HostsText,
  disk: HostsDisk,
): Promise<void> {
  const { folder, state, standIn } = operation
  const dir = join(certsDir, folder)
  if (state === undefined) return createFolder(certsDir, dir, file, disk)
  if (standIn !== undefined) await writeStandIn(certsDir, standIn, state, file, disk)
  else
    await writeAtomically(join(dir, fileName), file, disk, async () => {
      await assertUnchanged(dir, state)
      await updateBackup(dir, state, disk)
      await assertUnchanged(dir, state)
    })
  // The previous hosts.toml may have had credentials that only the directory's mode hid from other users. So the directory becomes
  // readable only after that file has been replaced.
  if (mustOpen(state)) await disk.openFolder(join(certsDir, standIn ?? folder))
}

/** Creates the directory and its file atomically, because even an empty directory overrides `_default`. */
async function createFolder(
  certsDir: string,
  dir: string,
  { text, mode = 0o600 }: HostsText,
  disk: HostsDisk,
  fill = (scratch: string) => disk.writeNew(join(scratch, folderMarkerName), '', 0o600),
): Promise<void> {
  const scratch = scratchIn(certsDir)
  await disk.makeFolder(scratch)
  try {
    await disk.writeNew(join(scratch, fileName), text, mode)
    await fill(scratch)
    await disk.sync(scratch)
    // A rename would replace an empty directory.
    if ((await statOf(dir)) !== undefined) throw new ChangedError()
    await disk.rename(scratch, dir)
  } catch (error) {
    await disk.removeTree(scratch)
    throw error
  }
  await disk.sync(certsDir)
}

async function writeStandIn(
  certsDir: string,
  standIn: string,
  state: FoundFolder,
  file: HostsText,
  disk: HostsDisk,
): Promise<void> {
  const [dir, path] = [join(certsDir, state.folder), join(certsDir, standIn)]
  const link = standInLink(state.link?.text ?? '', standIn)
  const check = () => assertUnchanged(dir, state)
  if ((await statOf(path)) === undefined)
    await createFolder(certsDir, path, file, disk, (scratch) => linkFiles(certsDir, standIn, scratch, disk))
  else await writeAtomically(join(path, fileName), file, disk, check)
  if (state.liveLink !== link) await replaceLink(dir, link, disk, check)
}

/** Makes the backup equal to the operator's file. A backup without such a file is removed later, by `tidyHosts`. */
async function updateBackup(
  dir: string,
  { original, link, isReplaced }: FoundFolder,
  disk: HostsDisk,
): Promise<void> {
  const path = join(dir, keptName)
  if (original === undefined || (isReplaced && link !== undefined)) return
  if (isReplaced) return (await isBackup(path, original)) ? undefined : writeAtomically(path, original, disk)
  const scratch = scratchIn(dir)
  await disk.link(join(dir, fileName), scratch)
  // Another node may have replaced the file just now.
  const isSame = link ? (await linkAt(scratch)) === link.text : await isBackup(scratch, original)
  if (isSame) await disk.rename(scratch, path)
  // A rename does nothing if both names are links to one inode.
  await disk.removeTree(scratch)
}

const linkAt = (path: string) => readlink(path).catch(() => undefined)

async function isBackup(path: string, original: HostsText): Promise<boolean> {
  const file = (await statOf(path))?.isFile() ? await readHostsFile(path) : undefined
  return typeof file === 'object' && file.text === original.text
}

async function restore(certsDir: string, state: FoundFolder, disk: HostsDisk): Promise<void> {
  const { folder, original, link, isCreated } = state
  const dir = join(certsDir, folder)
  const [path, backup] = [join(dir, fileName), join(dir, keptName)]
  const check = () => assertUnchanged(dir, state)
  if (link?.isDirectory) return replaceLink(dir, link.text, disk, check)
  const isKept = link !== undefined || (original !== undefined && (await isBackup(backup, original)))
  if (original !== undefined && !isKept) return writeAtomically(path, original, disk, check)
  // The operator may have added a certificate since the directory was read.
  const entries = await readdir(dir, { withFileTypes: true })
  const isBare = !entries.some((entry) => !entry.isDirectory() && isCertificateName(entry.name))
  await check()
  if (isKept) await disk.rename(backup, path)
  else if (isCreated && isBare) return removeCreated(certsDir, folder, disk)
  else await disk.removeTree(path)
  await disk.sync(dir)
}

/** @throws ChangedError */
async function assertUnchanged(dir: string, state: FoundFolder): Promise<void> {
  if (!(await isUnchanged(dir, state))) throw new ChangedError()
}

/** Whether the directory still has the file or link that was read. */
export async function isUnchanged(
  dir: string,
  { hosts, link, liveLink, isReplaced }: FoundFolder,
): Promise<boolean> {
  const path = join(dir, fileName)
  if ((await linkAt(link?.isDirectory ? dir : path)) !== liveLink) return false
  // A link shows another directory's file, which this plan may have changed.
  if (liveLink !== undefined && !isReplaced) return true
  const textOf = (file: FoundFolder['hosts']) => (typeof file === 'object' ? file.text : undefined)
  return textOf(await readHostsFile(path)) === textOf(hosts)
}
