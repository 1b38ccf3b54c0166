import type { ErrorReason } from '../core/error-reason.ts'
import { type ErrorCode, StarlingError } from '../core/errors.ts'

export const maxTextSizeBytes = 1024 * 1024

const replacement = '\ufffd'
// biome-ignore lint/suspicious/noControlCharactersInRegex: it is what the check is for
const forbidden = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f]|\r(?!\n)/
/** Byte order marks by encoding. */
const marks = [
  ['utf-8', [0xef, 0xbb, 0xbf]],
  ['utf-16le', [0xff, 0xfe]],
  ['utf-16be', [0xfe, 0xff]],
] as const

interface TextPlace {
  readonly line: number
  readonly column: number
}

function placeOf(text: string, index: number): TextPlace {
  const before = text.slice(0, index)
  return { line: before.split('\n').length, column: index - before.lastIndexOf('\n') }
}

/** Finds the first invalid UTF-8 byte and the index of its replacement character in the decoded text. */
function firstBadByte(bytes: Uint8Array, text: string): { index: number; byte: number } | undefined {
  for (let at = text.indexOf(replacement); at !== -1; at = text.indexOf(replacement, at + 1)) {
    const offset = Buffer.byteLength(text.slice(0, at))
    if (bytes[offset] !== 0xef || bytes[offset + 1] !== 0xbf || bytes[offset + 2] !== 0xbd) {
      return { index: at, byte: bytes[offset] ?? 0 }
    }
  }
  return undefined
}

/** Returns the encoding indicated by the byte order mark, or undefined if there is none. */
export function encodingMark(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' | undefined {
  return marks.find(([, mark]) => mark.every((byte, at) => bytes[at] === byte))?.[0]
}

/** Detects UTF-16 without a byte order mark: in mostly ASCII text, every second byte is NUL. */
function looksLikeUtf16(bytes: Uint8Array): boolean {
  const head = bytes.subarray(0, 64)
  const nuls = [0, 1].map((odd) => head.filter((byte, index) => index % 2 === odd && byte === 0).length)
  return head.length > 3 && Math.max(...nuls) >= head.length / 4 && Math.min(...nuls) === 0
}

/**
 * Decodes a user-edited file in UTF-8, or in UTF-16 with a byte order mark. Strips the mark and converts CR-only line
 * endings to LF. Control characters and other encodings cause an error that names the problem.
 * @param maxSizeBytes size limit, 1 MiB by default
 * @throws StarlingError with `code`
 */
export function decodeText(
  content: string | Uint8Array,
  file: string,
  code: ErrorCode,
  maxSizeBytes = maxTextSizeBytes,
): string {
  const fail = (reason: ErrorReason, message: string, hint: string, place?: TextPlace): never => {
    throw new StarlingError(code, message, { reason, hint, position: { file, ...place } })
  }
  const sizeBytes = typeof content === 'string' ? Buffer.byteLength(content) : content.length
  if (sizeBytes > maxSizeBytes) {
    fail(
      'too-large',
      `the file is larger than ${maxSizeBytes / 2 ** 20} MiB`,
      'check that the path is correct',
    )
  }
  // Concatenated files can have a byte order mark at the start of any line.
  const decoded = (typeof content === 'string' ? content : decodeBytes(content, fail)).replaceAll(
    /^\ufeff/gm,
    '',
  )
  const text = decoded.includes('\n') ? decoded : decoded.replaceAll('\r', '\n')
  const match = forbidden.exec(text)
  if (match !== null) {
    const point = `U+${match[0].charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}`
    const what =
      match[0] === '\r' ? 'a carriage return without a line feed' : `the control character ${point}`
    fail('control-character', `the file contains ${what}`, 'remove it', placeOf(text, match.index))
  }
  return text
}

function decodeBytes(
  content: Uint8Array,
  fail: (reason: ErrorReason, message: string, hint: string, place?: TextPlace) => never,
): string {
  const mark = encodingMark(content)
  const encoding = mark ?? 'utf-8'
  if (mark === undefined && looksLikeUtf16(content)) {
    fail('unmarked-utf-16', 'the file is UTF-16 without a byte order mark', 'save it as UTF-8', {
      line: 1,
      column: 1,
    })
  }
  const bytes = content.subarray(mark === undefined ? 0 : mark === 'utf-8' ? 3 : 2)
  const text = new TextDecoder(encoding, { ignoreBOM: true }).decode(bytes)
  if (!text.includes(replacement)) return text
  if (encoding !== 'utf-8') {
    fail(
      'invalid-utf-16',
      'the file contains invalid UTF-16',
      'save it as UTF-8',
      placeOf(text, text.indexOf(replacement)),
    )
  }
  const bad = firstBadByte(bytes, text)
  if (bad !== undefined) {
    const hex = bad.byte.toString(16).toUpperCase()
    const hint = `save it as UTF-8: the byte 0x${hex} suggests another encoding, such as Latin-1 or Windows-1252`
    fail('not-utf-8', 'the file is not UTF-8', hint, placeOf(text, bad.index))
  }
  return text
}
