// Containerd's content directory and an OCI image layout store their blobs alike.

import { createHash } from 'node:crypto'
import { constants } from 'node:fs'
import { access, lstat, opendir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { type Digest, digestHex, isDigest } from '../../base/core/digest.ts'
import { ignoreMissing, systemErrorCode } from '../../base/core/errors.ts'
import { maxManifestSizeBytes } from '../../base/core/media-types.ts'
import { isMissing } from '../../base/system/is-missing.ts'

export const defaultContentPath = '/var/lib/containerd/io.containerd.content.v1.content'

/** Opens without following links, and without hanging on a FIFO. */
export const openFlags = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK

export const blobsFolder = (contentPath: string) => join(contentPath, 'blobs', 'sha256')

/** Path traversal is impossible here, because a `Digest` is validated hexadecimal. */
export function blobPath(contentPath: string, digest: Digest): string {
  return join(blobsFolder(contentPath), digestHex(digest))
}

/** Whether a path opened with `openFlags` has no file. A symbolic link (ELOOP) counts as none. */
export function isAbsent(error: unknown): boolean {
  return ['ENOENT', 'ENOTDIR', 'ELOOP'].includes(systemErrorCode(error) ?? '')
}

/** Returns the reason why the content directory is unreadable, or undefined if it is readable. */
export async function folderProblem(contentPath: string): Promise<string | undefined> {
  const blobs = blobsFolder(contentPath)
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
  return (await isMissing(contentPath)) && !(await isMissing(dirname(contentPath)))
}

/**
 * Lists the digests of the regular blob files, up to `maxCount`.
 * @throws a system error if the directory is unreadable
 */
export async function listFolder(contentPath: string, maxCount = Infinity): Promise<Set<Digest>> {
  const digests = new Set<Digest>()
  try {
    for await (const entry of await opendir(blobsFolder(contentPath), { bufferSize: 512 })) {
      const digest = `sha256:${entry.name}`
      if (entry.isFile() && isDigest(digest)) digests.add(digest)
      if (digests.size >= maxCount) break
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
  const bytes = await readFile(path, { flag: openFlags }).catch(ignoreMissing)
  return bytes !== undefined && bytes.length <= maxManifestSizeBytes ? bytes : undefined
}

export function matchesDigest(bytes: Uint8Array, digest: Digest): boolean {
  return createHash('sha256').update(bytes).digest('hex') === digestHex(digest)
}
