import { dirname } from 'node:path'
import { describeError, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { replaceFile, syncFolder } from '../../base/system/replace-file.ts'

/**
 * Atomically replaces a file with mode 0600. The new content is durable when the call returns.
 * @throws StarlingError DISK_FULL, TRUST_FILE_INVALID
 */
export async function writePrivateFile(file: string, text: string): Promise<void> {
  try {
    await replaceFile(file, text)
    await syncFolder(dirname(file))
  } catch (cause) {
    const code = systemErrorCode(cause)
    const full = code === 'ENOSPC' || code === 'EDQUOT'
    throw new StarlingError(
      full ? 'DISK_FULL' : 'TRUST_FILE_INVALID',
      `cannot write the file: ${describeError(cause)}`,
      {
        hint: full ? 'free some disk space' : 'check that the directory is writable',
        position: { file },
        cause,
      },
    )
  }
}
