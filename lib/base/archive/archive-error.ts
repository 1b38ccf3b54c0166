import type { ErrorReason } from '../core/error-reason.ts'
import { StarlingError } from '../core/errors.ts'

const defaultHint = 'recreate the archive'

/** Creates an ARCHIVE_INVALID error that names the file. */
export function invalidArchive(
  file: string,
  reason: ErrorReason,
  message: string,
  hint = defaultHint,
  cause?: unknown,
) {
  return new StarlingError('ARCHIVE_INVALID', message, { reason, hint, position: { file }, cause })
}

/** Truncates and quotes an untrusted entry name for use in a message. */
export function quoteName(name: string): string {
  return JSON.stringify(name.length > 120 ? `${name.slice(0, 120)}…` : name)
}
