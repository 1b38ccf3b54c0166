import { isUtf8 } from 'node:buffer'
import type { ErrorReason } from '../core/error-reason.ts'
import { type ErrorCode, StarlingError } from '../core/errors.ts'

export const maxTextSizeBytes = 1024 * 1024

const utf16Marks: Readonly<Record<string, string>> = { '255,254': 'utf-16le', '254,255': 'utf-16be' }

/** Decodes UTF-8, or UTF-16 with a byte order mark, and strips the mark. K3s and Docker accept the same encodings. */
export function decodeBytes(bytes: Uint8Array): string {
  return new TextDecoder(utf16Marks[bytes.subarray(0, 2).join()]).decode(bytes)
}

/**
 * Returns the text of a user's file, if it is plain text within the size limit. As in YAML, a carriage return alone ends a line.
 * @throws StarlingError with `code`
 */
export function decodeText(
  content: string | Uint8Array,
  file: string,
  code: ErrorCode,
  maxSizeBytes = maxTextSizeBytes,
): string {
  const error = (reason: ErrorReason, message: string, hint: string, place = {}) =>
    new StarlingError(code, message, { reason, hint, position: { file, ...place } })
  const bytes = typeof content === 'string' ? Buffer.from(content) : content
  if (bytes.length > maxSizeBytes)
    throw error(
      'too-large',
      `the file is larger than ${maxSizeBytes / 2 ** 20} MiB`,
      'check that the path is correct',
    )
  // Concatenated files can have a byte order mark at the start of any line.
  const text = decodeBytes(bytes)
    .replace(/^\ufeff/gm, '')
    .replace(/\r(?!\n)/g, '\n')
  const placeOf = (at: number) => ({
    line: text.slice(0, at).split('\n').length,
    column: at - text.lastIndexOf('\n', at),
  })
  if (text.includes('\ufffd') && !isUtf8(bytes))
    throw error('not-utf-8', 'the file is not UTF-8', 'save it as UTF-8', placeOf(text.indexOf('\ufffd')))
  const at = text.search(/[^\P{Cc}\t\n\r\x80-\x9f]/u)
  if (at === -1) return text
  const point = text.charCodeAt(at).toString(16).toUpperCase().padStart(4, '0')
  const message = `the file contains the control character U+${point}`
  throw error('control-character', message, 'remove it, or save the file as UTF-8', placeOf(at))
}
