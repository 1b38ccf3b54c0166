// A stand-in (see link-paths.ts) has a link to each other file of its target, so relative paths in hosts.toml stay valid. The operator's
// changes to those files count for the target, as they would without Starling.

import { readdir, readFile, readlink } from 'node:fs/promises'
import { join } from 'node:path'
import { ignoreMissing } from '../../base/core/errors.ts'
import type { HostsDisk } from './hosts-disk.ts'
import { statOf } from './hosts-folder.ts'
import { replaceAtomically, replaceLink, writeAtomically } from './hosts-scratch.ts'
import { fileName } from './hosts-toml.ts'
import { linkTarget, standInTarget } from './link-paths.ts'
import { isOwnName } from './own-names.ts'

/** Lists the links that exist, so that a deleted one differs from a new file in the target. */
const listName = '.starling.links'

const namesIn = async (dir: string) =>
  ((await readdir(dir).catch(ignoreMissing)) ?? [])
    .filter((name) => name !== fileName && !isOwnName(name))
    .sort()

const readList = async (dir: string) =>
  ((await readFile(join(dir, listName), 'utf8').catch(ignoreMissing)) ?? '').split('/').filter(Boolean)

/**
 * Makes the stand-in's links match the files of its target.
 * @param dir where the stand-in is now
 */
export async function linkFiles(
  certsDir: string,
  standIn: string,
  dir: string,
  disk: HostsDisk,
): Promise<void> {
  const target = standInTarget(standIn) ?? ''
  const [wanted, present] = [await namesIn(join(certsDir, target)), await namesIn(dir)]
  for (const name of wanted)
    if (!present.includes(name)) await disk.symlink(`../${target}/${name}`, join(dir, name))
  const text = wanted.join('/')
  if (text !== (await readList(dir)).join('/')) await writeAtomically(join(dir, listName), { text }, disk)
  for (const name of present)
    if (!wanted.includes(name) && (await isLinkTo(target, dir, name))) await disk.removeFile(join(dir, name))
}

const isLinkTo = async (target: string, dir: string, name: string) =>
  (await readlink(join(dir, name)).catch(() => undefined)) === `../${target}/${name}`

/** Moves new and replaced files of a stand-in to its target, and deletes those whose links the operator has deleted. */
export async function passOnFiles(certsDir: string, standIn: string, disk: HostsDisk): Promise<void> {
  const target = standInTarget(standIn) ?? ''
  const [dir, targetDir] = [join(certsDir, standIn), join(certsDir, target)]
  if ((await statOf(targetDir))?.isDirectory() !== true) return
  await passOnHostsLink(certsDir, standIn, target, disk)
  const present = await namesIn(dir)
  for (const name of new Set([...present, ...(await readList(dir))])) {
    if (await isLinkTo(target, dir, name)) continue
    const [from, to] = [join(dir, name), join(targetDir, name)]
    const [source, current] = [await statOf(from), await statOf(to)]
    const isNewer = ((source ?? (await statOf(dir)))?.ctimeMs ?? 0) >= (current?.ctimeMs ?? 0)
    if (source === undefined) {
      if (isNewer && current?.isDirectory() === false) await disk.removeFile(to)
    } else if (source.isDirectory()) await disk.rename(from, to)
    else {
      if (isNewer && source.ino !== current?.ino)
        await replaceAtomically(to, (scratch) => disk.link(from, scratch), disk)
      await replaceLink(from, `../${target}/${name}`, disk)
    }
  }
  await linkFiles(certsDir, standIn, dir, disk)
}

/**
 * If the operator has replaced a stand-in's hosts.toml with a symbolic link, creates that link in the target directory too. A regular
 * file needs no such step, because hosts-originals.ts treats it as the target's file when it reads the directories.
 */
async function passOnHostsLink(
  certsDir: string,
  standIn: string,
  target: string,
  disk: HostsDisk,
): Promise<void> {
  const [from, to] = [join(certsDir, standIn, fileName), join(certsDir, target, fileName)]
  const source = await statOf(from)
  if (source?.isSymbolicLink() !== true || source.ctimeMs < ((await statOf(to))?.ctimeMs ?? 0)) return
  const text = await readlink(from)
  const isThere = text === (await readlink(to).catch(() => undefined))
  if (!isThere && (await linkTarget(certsDir, join(standIn, fileName))) !== target)
    await replaceLink(to, text, disk)
}
