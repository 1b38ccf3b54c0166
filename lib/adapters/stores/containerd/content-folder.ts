import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { access, lstat, opendir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, digestHex, isDigest } from '../../../base/core/digest.ts'
import { ignoreMissing, systemErrorCode } from '../../../base/core/errors.ts'
import { maxManifestSizeBytes } from '../../../base/core/media-types.ts'

export const defaultContentPath = '/var/lib/containerd/io.containerd.content.v1.content'

/** Path traversal is impossible here, because a `Digest` is validated hexadecimal. */
export function blobPath(contentPath: string, digest: Digest): string {
  return join(contentPath, 'blobs', 'sha256', digestHex(digest))
}

/** Returns the reason why the content directory is unreadable, or undefined if it is readable. */
export async function folderProblem(contentPath: string): Promise<string | undefined> {
  const blobs = join(contentPath, 'blobs', 'sha256')
  for (const path of [contentPath, blobs]) {
    try {
      await access(path, constants.R_OK | constants.X_OK)
    } catch (error) {
      const code = systemErrorCode(error) ?? String(error)
      if (code === 'ENOENT' && path === blobs) return undefined
      return code === 'EACCES' ? `permission denied on ${path}` : `${path}: ${code}`
    }
  }
  return undefined
}

/**
 * True if the content directory is missing but its parent exists. Containerd 1.7 and later create it with the first
 * blob.
 */
export async function isNotCreatedYet(contentPath: string): Promise<boolean> {
  const isPresent = (path: string) =>
    access(path).then(
      () => true,
      (error: unknown) => systemErrorCode(error) !== 'ENOENT',
    )
  return !(await isPresent(contentPath)) && (await isPresent(dirname(contentPath)))
}

/**
 * Lists the digests of all regular blob files.
 * @throws a system error if the directory is unreadable
 */
export async function listFolder(contentPath: string): Promise<Set<Digest>> {
  const digests = new Set<Digest>()
  try {
    for await (const entry of await opendir(join(contentPath, 'blobs', 'sha256'), { bufferSize: 512 })) {
      const digest = `sha256:${entry.name}`
      if (entry.isFile() && isDigest(digest)) digests.add(digest)
    }
  } catch (error) {
    if (systemErrorCode(error) !== 'ENOENT') throw error
  }
  return digests
}

/** Returns undefined if the blob is missing or not a regular file. */
export async function fileSize(contentPath: string, digest: Digest): Promise<number | undefined> {
  try {
    const stats = await lstat(blobPath(contentPath, digest))
    return stats.isFile() ? stats.size : undefined
  } catch (error) {
    const code = systemErrorCode(error)
    if (code === 'ENOENT' || code === 'ENOTDIR') return undefined
    throw error
  }
}

/** Reads a blob up to the manifest size limit. The size is checked again afterwards in case the file grew. */
export async function readSmallFile(contentPath: string, digest: Digest): Promise<Uint8Array | undefined> {
  const size = await fileSize(contentPath, digest)
  if (size === undefined || size > maxManifestSizeBytes) return undefined
  const path = blobPath(contentPath, digest)
  const bytes = await readFile(path, { flag: constants.O_RDONLY | constants.O_NOFOLLOW }).catch(ignoreMissing)
  return bytes !== undefined && bytes.length <= maxManifestSizeBytes ? bytes : undefined
}

export function matchesDigest(bytes: Uint8Array, digest: Digest): boolean {
  return createHash('sha256').update(bytes).digest('hex') === digestHex(digest)
}
