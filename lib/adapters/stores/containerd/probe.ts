import { lstat, readFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { StarlingError, systemErrorCode } from '../../../base/core/errors.ts'
import { connectError } from '../../../base/system/socket-probes.ts'
import type { ContainerdClient } from './client.ts'

/**
 * Connects to the socket directly to get a specific error, because gRPC reports all connection failures alike.
 * @throws StarlingError STORE_UNAVAILABLE
 */
export async function probeSocket(socket: string): Promise<void> {
  try {
    const stats = await lstat(socket)
    if (stats.isFile() || stats.isDirectory()) throw unavailable(`${socket} is not a socket`)
    const error = await connectError({ path: socket }, 5000)
    if (error !== undefined) throw error
  } catch (error) {
    if (error instanceof StarlingError) throw error
    const code = systemErrorCode(error)
    if (code === 'ENOENT' || code === 'ENOTDIR')
      throw unavailable(`${socket} does not exist`, 'is containerd running?')
    if (code === 'ETIMEDOUT') throw unavailable(`timed out connecting to ${socket}`)
    if (code === 'EACCES')
      throw unavailable(
        `permission denied on ${socket}`,
        "run as root or as a member of the socket's group",
        error,
      )
    if (code === 'ECONNREFUSED') {
      const mounts = await readFile('/proc/self/mountinfo', 'utf8').catch(() => '')
      throw unavailable(`nothing listens on ${socket}`, connectionRefusedHint(socket, mounts))
    }
    throw unavailable(`${socket}: ${code ?? String(error)}`)
  }
}

/** @param mounts the content of proc_pid_mountinfo(5), whose fifth field is the mount point */
export function connectionRefusedHint(socket: string, mounts: string): string {
  const isMountedAlone = mounts.split('\n').some((line) => line.split(' ')[4] === socket)
  return isMountedAlone
    ? `containerd recreates its socket at startup, but this container still has the old one: mount the directory ${dirname(socket)} instead`
    : 'is containerd running?'
}

/** @throws StarlingError STORE_UNAVAILABLE if the server is not a working containerd */
export async function probeVersion(client: ContainerdClient, socket: string): Promise<string> {
  let version: string
  try {
    version = await client.version()
  } catch (error) {
    const reason = error instanceof StarlingError ? error.message : String(error)
    throw unavailable(
      `${socket} does not respond to the containerd API: ${reason}`,
      'check store.socket',
      error,
    )
  }
  if (version === '')
    throw unavailable(`${socket} does not respond to the containerd API: it reported no version`)
  return version.slice(0, 64)
}

function unavailable(message: string, hint?: string, cause?: unknown): StarlingError {
  return new StarlingError('STORE_UNAVAILABLE', message, { hint, cause })
}
