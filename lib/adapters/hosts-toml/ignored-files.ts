// In a registry's directory, containerd reads only hosts.toml, the files that it names, and Docker-style certificates. If Starling has
// created the directory, any other entry, such as an editor's swap file or a backup, does not make it the operator's directory.
// Even an empty directory overrides `_default`, so Starling must be able to remove its directory although it contains such entries. It
// then sets the directory aside, under a name that containerd ignores. When the registry has a directory again, the entries move back.

import { randomBytes } from 'node:crypto'
import { readdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { HostsDisk } from './hosts-disk.ts'
import { statOf } from './hosts-folder.ts'
import { removeAtomically } from './hosts-scratch.ts'
import { fileName } from './hosts-toml.ts'
import { asideOwner, asidePrefix, isOwnName } from './own-names.ts'

const isOperatorName = (name: string) => name !== fileName && !isOwnName(name)

/** The paths of the directories that were set aside. */
export const asideDirs = async (certsDir: string) =>
  (await readdir(certsDir).catch(() => [])).flatMap((name) => (asideOwner(name) ? join(certsDir, name) : []))

/** Removes a directory that Starling created, and keeps the operator's entries. */
export async function removeCreated(certsDir: string, folder: string, disk: HostsDisk): Promise<void> {
  const dir = join(certsDir, folder)
  if (!(await readdir(dir)).some(isOperatorName)) return removeAtomically(dir, disk)
  const aside = join(certsDir, `${asidePrefix}${folder}@${randomBytes(3).toString('hex')}`)
  await disk.rename(dir, aside)
  await disk.sync(certsDir)
  await returnEntries(aside, disk)
}

/** Deletes Starling's files in a directory that was set aside. If its registry has a directory again, moves the other entries there. */
export async function returnEntries(aside: string, disk: HostsDisk): Promise<void> {
  const dir = join(dirname(aside), asideOwner(basename(aside)) ?? '')
  const isBack = (await statOf(dir))?.isDirectory() === true
  for (const name of await readdir(aside)) {
    const [from, to] = [join(aside, name), join(dir, name)]
    if (!isOperatorName(name)) await disk.removeTree(from)
    else if (isBack && (await statOf(to)) === undefined) await disk.rename(from, to)
  }
  if ((await readdir(aside)).length === 0) await disk.removeEmpty(aside)
}
