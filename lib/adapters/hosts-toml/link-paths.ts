// A linked directory cannot be replaced atomically, but its link can. Starling points it at a *stand-in*, a directory with the registry's
// own hosts.toml. The new link is the old one plus a suffix, so it needs no record, and breaks whenever the old one would.

import { readlink, realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'

/** Linux follows no more. */
const maxLinks = 40
/** No registry host starts with an underscore. The name is not hidden, because `cp certs.d/*` must copy it. */
const standInPattern = /^_starling\.[^@/]+@([^/]+)$/

/** @param target the directory that the link finally leads to */
export const standInName = (folder: string, target: string) => `_starling.${folder}@${target}`

/** The directory that a stand-in represents. Undefined for any other name. */
export const standInTarget = (name: string) => standInPattern.exec(name)?.[1]

export const standInLink = (link: string, standIn: string) => `${link}/../${standIn}`

/** The text of a link as the operator has written it. */
export function operatorLink(link: string): string {
  const target = standInTarget(basename(link))
  if (target === undefined) return link
  const parent = link.slice(0, link.lastIndexOf(basename(link)))
  return parent.endsWith('/../') ? parent.slice(0, -'/../'.length) : parent + target
}

/**
 * Returns the first subdirectory of `certsDir` that an operator's link leads to, or to whose hosts.toml it leads. That directory need not
 * exist, because Starling may create it. Undefined for any other link.
 * @param link relative to `certsDir`
 */
export async function linkTarget(certsDir: string, link: string): Promise<string | undefined> {
  const isFile = dirname(link) !== '.'
  try {
    const root = await realpath(certsDir)
    let path = join(root, link)
    for (let count = 0; count < maxLinks; count++) {
      path = resolve(await realpath(dirname(path)), operatorLink(await readlink(path)))
      if (isFile && basename(path) !== 'hosts.toml') continue
      const dir = isFile ? dirname(path) : path
      if ((await realpath(dirname(dir))) === root) return standInTarget(basename(dir)) ?? basename(dir)
    }
  } catch {
    // The chain ends elsewhere.
  }
  return undefined
}
