import { readlink, realpath } from 'node:fs/promises'
import { basename, dirname, join, resolve } from 'node:path'

/** Linux follows no more. */
const maxLinks = 40

/**
 * Returns the first subdirectory of `certsDir` that a symbolic link leads to, or to whose hosts.toml it leads. That directory need not
 * exist, because Starling may create it. Undefined for any other link.
 * @param link relative to `certsDir`
 */
export async function linkTarget(certsDir: string, link: string): Promise<string | undefined> {
  const isFile = dirname(link) !== '.'
  try {
    const root = await realpath(certsDir)
    let path = join(root, link)
    for (let count = 0; count < maxLinks; count++) {
      path = resolve(await realpath(dirname(path)), await readlink(path))
      if (isFile && basename(path) !== 'hosts.toml') continue
      const dir = isFile ? dirname(path) : path
      if ((await realpath(dirname(dir))) === root) return basename(dir)
    }
  } catch {
    // The chain ends elsewhere.
  }
  return undefined
}
