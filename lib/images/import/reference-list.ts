import { constants } from 'node:fs'
import { open, realpath } from 'node:fs/promises'
import { dirname, sep } from 'node:path'
import { fullName } from '../../base/archive/documents.ts'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { decodeText, maxTextSizeBytes } from '../../base/system/decode-text.ts'
import { oddCharacter } from '../../base/system/lookalikes.ts'

const maxReferences = 10_000

export function isReferenceList(name: string): boolean {
  return /\.txt$/i.test(name)
}

/** Extracts a pasted reference, ignoring a list bullet, quotes, `docker://`, a trailing comma and a comment. */
const referenceLine = /^(?:[-*]\s+)?(["'`]?)(?:docker:\/\/)?([^\s"'`,]+)\1,?(?:\s+#.*)?$/

/**
 * Returns the list's unique, fully qualified references in order. Skips blank lines and comments.
 * @throws StarlingError REFERENCE_INVALID with the line number
 */
export function parseReferenceList(content: string | Uint8Array, file: string): string[] {
  const names = new Set<string>()
  const lines = decodeText(content, file, 'REFERENCE_INVALID').split('\n')
  for (const [index, line] of lines.entries()) {
    const written = line.trim()
    if (written === '' || written.startsWith('#')) continue
    const fail = (reason: ErrorReason, why: string, hint: string): never => {
      throw new StarlingError('REFERENCE_INVALID', why, { reason, hint, position: { file, line: index + 1 } })
    }
    const name = fullName(referenceLine.exec(written)?.[2] ?? '')
    if (name === undefined) {
      // Never quote the line: the file might not be a list and could contain a secret.
      const odd = oddCharacter(written)
      if (odd !== undefined) fail(odd.reason, odd.message, odd.hint)
      return fail(
        'syntax',
        'this line is not an image reference',
        'write one registry/repository:tag per line',
      )
    }
    names.add(name)
    if (names.size > maxReferences)
      fail('too-many', `the list has more than ${maxReferences} references`, 'split it into several files')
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
