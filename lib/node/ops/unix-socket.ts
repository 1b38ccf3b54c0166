import { once } from 'node:events'
import { chmod, lstat, mkdir, unlink } from 'node:fs/promises'
import type { Server } from 'node:net'
import { dirname } from 'node:path'
import { advice } from '../../base/core/advice.ts'
import { ignoreMissing, StarlingError, systemErrorCode } from '../../base/core/errors.ts'
import { connectError } from '../../base/system/socket-probes.ts'

const probeTimeoutMs = 1000

type Occupant = 'nothing' | 'stale' | 'alive'

function socketFailed(path: string, message: string, hint: string, cause?: unknown): StarlingError {
  return new StarlingError('OPS_SOCKET_FAILED', `the ops socket ${path} ${message}`, { hint, cause })
}

async function occupantOf(path: string): Promise<Occupant> {
  const stat = await lstat(path).catch(ignoreMissing)
  if (stat === undefined) return 'nothing'
  if (!stat.isSocket()) {
    throw socketFailed(path, 'already exists and is not a socket', 'move the file or change ops.socket')
  }
  const error = await connectError({ path }, probeTimeoutMs)
  const code = systemErrorCode(error)
  if (error === undefined || code === 'ETIMEDOUT' || code === 'EAGAIN') return 'alive'
  if (code === 'ECONNREFUSED') return 'stale'
  if (code === 'ENOENT') return 'nothing'
  throw error
}

/**
 * Listens on a Unix socket with mode 0600. Replaces a stale socket, and creates a missing directory with mode 0700.
 * @throws StarlingError OPS_SOCKET_FAILED
 */
export async function listenOnUnixSocket(server: Server, path: string): Promise<void> {
  try {
    await mkdir(dirname(path), { recursive: true, mode: 0o700 })
    const occupant = await occupantOf(path)
    if (occupant === 'alive') {
      throw socketFailed(
        path,
        'is used by another process',
        `stop the other node or set ${advice.key('ops.socket')}`,
      )
    }
    if (occupant === 'stale') await unlink(path)
    // `listen` binds synchronously, so this umask ensures that the socket never has wider permissions.
    const before = process.umask(0o177)
    try {
      server.listen({ path })
    } finally {
      process.umask(before)
    }
    await once(server, 'listening')
    await chmod(path, 0o600)
  } catch (error) {
    if (error instanceof StarlingError) throw error
    const code = systemErrorCode(error) ?? String(error)
    const hints: Readonly<Record<string, string>> = {
      EACCES: `run as root or set ${advice.key('ops.socket')} to a path that this user can write to`,
      EROFS: `set ${advice.key('ops.socket')} to a path on a writable file system`,
      ENOSPC: 'free some disk space',
      EADDRINUSE: `stop the other node or set ${advice.key('ops.socket')}`,
      ENOTDIR: 'a path component is not a directory; change ops.socket',
    }
    throw socketFailed(
      path,
      `cannot be opened (${code})`,
      hints[code] ?? `set ${advice.key('ops.socket')} to another path`,
      error,
    )
  }
}
