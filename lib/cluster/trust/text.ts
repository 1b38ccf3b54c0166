import { constants, type Stats } from 'node:fs'
import { open } from 'node:fs/promises'
import type { ErrorReason } from '../../base/core/error-reason.ts'
import { StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { decodeText, maxTextSizeBytes } from '../../base/system/decode-text.ts'
import type { TrustText } from './credential-checks.ts'

/**
 * Reads a certificate, key or PSK from a regular text file. The checks use the open descriptor to avoid races, and a
 * pipe or device never blocks the read.
 * @param what short description for error messages, such as `the serving key`
 * @param maxSizeBytes size limit, 1 MiB by default
 * @param secret reject the file if it has any group or other permissions
 * @param isForContainerd require plain PEM without a byte order mark, because containerd also reads the file
 * @throws StarlingError TRUST_FILE_INVALID, TRUST_FILE_UNSAFE
 */
export async function readTrustText(
  file: string,
  {
    what,
    secret,
    maxSizeBytes = maxTextSizeBytes,
    isForContainerd = false,
  }: { what: string; secret: boolean; maxSizeBytes?: number; isForContainerd?: boolean },
): Promise<TrustText> {
  const invalid = (reason: ErrorReason, message: string, hint: string, cause?: unknown): StarlingError =>
    new StarlingError('TRUST_FILE_INVALID', message, { reason, hint, position: { file }, cause })
  try {
    await using handle = await open(file, constants.O_RDONLY | constants.O_NONBLOCK)
    const stats = await handle.stat()
    const kind = kindOf(stats)
    if (kind !== undefined)
      throw invalid('not-a-file', `${what} is ${kind}, not a file`, 'specify the path of a regular file')
    const mode = stats.mode & 0o777
    if (secret && (mode & 0o077) !== 0) {
      throw new StarlingError(
        'TRUST_FILE_UNSAFE',
        `${what} is accessible to other users (mode ${mode.toString(8).padStart(4, '0')})`,
        { hint: `run: chmod 600 ${file}`, position: { file } },
      )
    }
    const bytes = Buffer.alloc(Math.min(stats.size, maxSizeBytes) + 1)
    const { bytesRead } = await handle.read(bytes, 0, bytes.length, 0)
    if (bytesRead > maxSizeBytes || stats.size > maxSizeBytes) {
      throw invalid(
        'too-large',
        `${what} is larger than ${maxSizeBytes / 2 ** 20} MiB`,
        'check that the path is correct',
      )
    }
    if (bytesRead === 0) throw invalid('empty', `${what} is empty`, 'restore or regenerate the file')
    const content = bytes.subarray(0, bytesRead)
    const [mark] = /^(?:efbbbf|fffe|feff)/.exec(content.toString('hex', 0, 3)) ?? []
    if (isForContainerd && mark !== undefined) {
      const begin = mark === 'efbbbf' ? 'begins with a byte order mark' : 'is UTF-16'
      throw invalid(
        'byte-order-mark',
        `${what} ${begin}, which containerd cannot read`,
        'save it as UTF-8 without a byte order mark',
      )
    }
    if (mark === undefined && content.includes(0) && content[0] !== 0 && content[1] !== 0)
      throw binary(content)
    return { file, text: decodeText(content, file, 'TRUST_FILE_INVALID', maxSizeBytes) }
  } catch (error) {
    if (error instanceof StarlingError) throw error
    throw invalid(
      systemErrorCode(error) === 'ENOENT' ? 'missing' : 'unreadable',
      `${what} ${reasonOf(systemErrorCode(error))}`,
      'check the path under trust: in the configuration',
      error,
    )
  }

  function binary(content: Uint8Array): StarlingError {
    const isDer = content[0] === 0x30 && (content[1] ?? 0) >= 0x80
    const hint = isDer
      ? `convert a DER certificate to PEM with: openssl x509 -inform der -in ${file}`
      : 'certificates and keys must be PEM, and the PSK must be hexadecimal or base64'
    return invalid('binary', `${what} is binary, not text`, hint)
  }
}

function kindOf(stats: Stats): string | undefined {
  if (stats.isFile()) return undefined
  if (stats.isDirectory()) return 'a directory'
  if (stats.isFIFO() || stats.isSocket()) return 'a pipe or socket'
  return 'a device'
}

function reasonOf(code: string | undefined): string {
  const reasons: Record<string, string> = {
    ENOENT: 'does not exist',
    ENOTDIR: 'does not exist: part of its path is a file',
    EACCES: 'cannot be read: permission denied',
    EPERM: 'cannot be read: permission denied',
    ELOOP: 'cannot be read: symbolic link loop',
    ENAMETOOLONG: 'cannot be read: its path is too long',
    ENXIO: 'is a pipe or socket, not a file',
    ERR_INVALID_ARG_VALUE: 'cannot be read: its path contains a NUL character',
  }
  return reasons[code ?? ''] ?? `cannot be read (${code ?? 'unknown error'})`
}
