import { open, rename, rm } from 'node:fs/promises'

/**
 * Atomically replaces a file: readers see the old or the new content, even after a crash. The content is synced before
 * the rename. Not safe for concurrent writers of the same path.
 * @throws the file system error; the old file is then intact and the temporary file is removed
 */
export async function replaceFile(
  path: string,
  content: string | Uint8Array | AsyncIterable<Uint8Array>,
  mode = 0o600,
): Promise<void> {
  const temporary = `${path}.new`
  try {
    // Remove any temporary file left by a crash, which could have a different mode.
    await rm(temporary, { force: true })
    const file = await open(temporary, 'wx', 0o600)
    try {
      await file.writeFile(content)
      if (mode !== 0o600) await file.chmod(mode & 0o777)
      await file.sync()
    } finally {
      await file.close()
    }
    await rename(temporary, path)
  } catch (error) {
    await rm(temporary, { force: true }).catch(() => undefined)
    throw error
  }
}

/** Syncs a directory to disk, so that renames in it survive a power loss. */
export async function syncFolder(dir: string): Promise<void> {
  await using handle = await open(dir)
  await handle.sync()
}
