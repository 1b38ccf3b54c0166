import { constants } from 'node:fs'
import { open, realpath } from 'node:fs/promises'
import { dirname, sep } from 'node:path'
import { fullName } from '../../base/archive/documents.ts'
import { invalidEntry, parseImageList } from '../../base/config/image-list.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { decodeText, maxTextSizeBytes } from '../../base/system/decode-text.ts'

const maxReferences = 10_000

export function isReferenceList(name: string): boolean {
  return /\.txt$/i.test(name)
}

/**
 * Returns the list's unique, fully qualified references in order. Skips blank lines and comments.
 * @throws StarlingError REFERENCE_INVALID with the line number
 */
export function parseReferenceList(content: string | Uint8Array, file: string): string[] {
  const names = new Set<string>()
  const code = 'REFERENCE_INVALID'
  const entries = parseImageList(decodeText(content, file, code), file, code)
  for (const [index, { image, line }] of entries.entries()) {
    const position = { file, line }
    // The images directory may contain notes, and nearly every word is a valid name on Docker Hub.
    const isProse = !/[:/]/.test(image) && [entries[index - 1]?.line, entries[index + 1]?.line].includes(line)
    const name = fullName(image)
    if (name === undefined || isProse) throw invalidEntry(image, position, code)
    if (names.add(name).size > maxReferences)
      throw new StarlingError(code, `the list has more than ${maxReferences} references`, {
        reason: 'too-many',
        hint: 'split it into several files',
        position,
      })
  }
  return [...names]
}

/**
 * Rejects a symlink that leaves the list's directory, so that users cannot make Starling read files on their behalf.
 * Links within the directory are allowed, because ConfigMap volumes use them.
 * @throws StarlingError REFERENCE_INVALID
 */
export async function rejectEscapingLink(file: string): Promise<void> {
  const [folder, target] = await Promise.all([realpath(dirname(file)), realpath(file).catch(() => undefined)])
  if (target === undefined || target.startsWith(`${folder}${sep}`)) return
  throw new StarlingError(
    'REFERENCE_INVALID',
    'the list is a symbolic link to a file outside its directory',
    {
      reason: 'escaping-link',
      hint: 'copy the file into the directory instead',
      position: { file },
    },
  )
}

/** @throws StarlingError REFERENCE_INVALID if the file is unreadable or has an invalid line */
export async function readReferenceList(file: string): Promise<string[]> {
  const fail = (reason: ErrorReason, why: string, hint: string, cause?: unknown) =>
    new StarlingError('REFERENCE_INVALID', why, { reason, hint, position: { file }, cause })
  let bytes: Uint8Array
  try {
    // Without O_NONBLOCK the open of a named pipe would wait for a writer.
    await using handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK)
    if (!(await handle.stat()).isFile())
      throw fail('not-a-file', 'not a regular file', 'specify a regular file')
    const buffer = new Uint8Array(maxTextSizeBytes + 1)
    const { bytesRead } = await handle.read(buffer, 0, buffer.length, 0)
    bytes = buffer.subarray(0, bytesRead)
  } catch (error) {
    if (error instanceof StarlingError) throw error
    const code = systemErrorCode(error)
    throw fail(
      code === 'ENOENT' ? 'missing' : 'unreadable',
      code === 'ENOENT' ? 'there is no such file' : `the list cannot be read (${code})`,
      'check the path and its permissions',
      error,
    )
  }
  return parseReferenceList(bytes, file)
}
