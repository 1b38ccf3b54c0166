import { readlink, realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'

/**
 * Returns the subdirectory of `certsDir` that a symbolic link names, or whose hosts.toml it names. That directory need not exist, because
 * Starling may create it. Undefined for any other link.
 * @param link relative to `certsDir`
 */
export async function linkTarget(certsDir: string, link: string): Promise<string | undefined> {
  try {
    const root = await realpath(certsDir)
    const path = resolve(root, dirname(link), await readlink(join(root, link)))
    const isFile = dirname(link) !== '.'
    if (isFile && basename(path) !== 'hosts.toml') return undefined
    const dir = isFile ? dirname(path) : path
    return (await realpath(dirname(dir))) === root ? basename(dir) : undefined
  } catch {
    // The link has just been replaced, or leads to a missing or closed directory elsewhere.
    return undefined
  }
}
