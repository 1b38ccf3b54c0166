// The housekeeping before and after a plan is applied. A directory in which it fails does not stop the others.

import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing, type StarlingError } from '../../base/core/errors.ts'
import { isProbeName } from '../../base/core/probe-name.ts'
import { isUnchanged } from './hosts-apply.ts'
import { diskError, type HostsDisk } from './hosts-disk.ts'
import { readHosts } from './hosts-folder.ts'
import type { FoundFolder } from './hosts-lookup.ts'
import { standInOf } from './hosts-originals.ts'
import { isAbandoned, removeAtomically, scratchOwner } from './hosts-scratch.ts'
import { returnEntries } from './ignored-files.ts'
import { standInTarget } from './link-paths.ts'
import { isSurplusBackup, openCertsDir, unusedTlsCopies, unusedTlsLinks } from './migration.ts'
import { asideOwner, folderMarkerName, isBackupName } from './own-names.ts'
import { passOnFiles } from './stand-ins.ts'

/** Runs `act` for each regular subdirectory, and returns its errors. */
async function inEachFolder(
  certsDir: string,
  act: (folder: string, dir: string) => Promise<void>,
): Promise<StarlingError[]> {
  const errors: StarlingError[] = []
  const entries = await readdir(certsDir, { withFileTypes: true }).catch(() => [])
  for (const { name } of entries.filter((entry) => entry.isDirectory() && !isProbeName(entry.name))) {
    const dir = join(certsDir, name)
    await act(name, dir)
      .catch(ignoreMissing)
      .catch((error: unknown) => errors.push(diskError(error, dir)))
  }
  return errors
}

/** Removes the temporary files of interrupted runs, passes on the changes in stand-ins, and returns entries that were set aside. */
export async function prepareHosts(certsDir: string, disk: HostsDisk): Promise<StarlingError[]> {
  const clear = async (dir: string) => {
    for (const name of await readdir(dir))
      if (isAbandoned(name)) await removeAtomically(join(dir, name), disk).catch(ignoreMissing)
  }
  // Reading or changing `certsDir` reports this error again.
  await clear(certsDir).catch(() => {})
  return inEachFolder(certsDir, async (folder, dir) => {
    if (scratchOwner(folder) !== undefined) return
    if (asideOwner(folder) !== undefined) return returnEntries(dir, disk)
    await clear(dir)
    if (standInTarget(folder) !== undefined) await passOnFiles(certsDir, folder, disk)
  })
}

/**
 * Removes the backups, markers, stand-ins and TLS files that nothing needs any longer. A backup can hold replaced credentials.
 * @throws StarlingError CONFIG_INVALID
 */
export async function tidyHosts(certsDir: string, disk: HostsDisk): Promise<StarlingError[]> {
  const found = await readHosts(certsDir)
  const present = await readdir(certsDir).catch((): string[] => [])
  const tlsFiles = unusedTlsCopies(found, present).map((name) => join(certsDir, name))
  const errors = await inEachFolder(certsDir, async (folder, dir) => {
    if (asideOwner(folder) !== undefined) return returnEntries(dir, disk)
    const target = standInTarget(folder)
    if (target !== undefined) {
      const isUsed = found.some(
        (state) => standInOf(state) === folder || (state.folder === target && state.isBehind),
      )
      return isUsed ? undefined : removeAtomically(dir, disk)
    }
    const state = found.find((one) => one.folder === folder)
    if (state === undefined || state.problem !== undefined) return
    const names = await readdir(dir)
    // Another process is between its backup and its rename.
    if (names.some((name) => scratchOwner(name) !== undefined)) return
    const unused = names.filter((name) => isUnused(name, state))
    // That process may also have finished since `found` was read.
    if (unused.length > 0 && !(await isUnchanged(dir, state))) return
    for (const name of unused) await disk.removeFile(join(dir, name))
    if (state.isCreated && !names.includes(folderMarkerName))
      await disk.writeNew(join(dir, folderMarkerName), '', 0o600)
    tlsFiles.push(...unusedTlsLinks(state, names).map((name) => join(dir, name)))
  })
  await openCertsDir(certsDir, present, disk).catch((error) => errors.push(diskError(error, certsDir)))
  if (tlsFiles.length > 0) await disk.settle()
  for (const path of tlsFiles)
    await disk.removeTree(path).catch((error) => errors.push(diskError(error, path)))
  return errors
}

function isUnused(name: string, state: FoundFolder): boolean {
  const { isReplaced, isCreated, original, link } = state
  if (name === folderMarkerName) return !isCreated
  const needsBackup = isReplaced === true && (original !== undefined || link !== undefined)
  return isBackupName(name) && (!needsBackup || isSurplusBackup(name, state))
}
