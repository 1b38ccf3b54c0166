// Finds the file system of containerd's snapshots. The kubelet watches it as `imagefs`, and it can differ from that of the blobs.

import { stat } from 'node:fs/promises'
import { type Mount, readMounts } from '../../../base/system/mounts.ts'
import { ContainerdClient, isUnimplemented } from './client.ts'
import { methodOf } from './protocol.ts'

const timeoutMs = 5_000

/** Containerd creates a new socket when it restarts, and only a restart changes its snapshotter. */
const known = new Map<string, { readonly socketMs: number; readonly path: Promise<string | undefined> }>()

/** A directory on that file system. Undefined without CRI, while containerd does not respond, or if this process cannot see it. */
export async function snapshotDirectory(socket: string): Promise<string | undefined> {
  try {
    const { ctimeMs: socketMs } = await stat(socket)
    if (known.get(socket)?.socketMs !== socketMs) known.set(socket, { socketMs, path: findDirectory(socket) })
    return await known.get(socket)?.path
  } catch {
    known.delete(socket)
    return undefined
  }
}

async function findDirectory(socket: string): Promise<string | undefined> {
  using client = new ContainerdClient(socket, timeoutMs)
  const method = methodOf<object, { imageFilesystems: readonly { fsId: { mountpoint: string } | null }[] }>(
    'runtime.v1.ImageService',
    'ImageFsInfo',
  )
  const response = await client.unary(method, {}, undefined).catch((error: Error) => {
    if (!isUnimplemented(error.cause)) throw error
  })
  // The kubelet reads only the first entry, which belongs to the default snapshotter.
  const directory = response?.imageFilesystems[0]?.fsId?.mountpoint
  if (!directory) return undefined
  if (await stat(directory).catch(() => undefined)) return directory
  return hasRootIn(directory, await readMounts()) ? '/' : undefined
}

/**
 * Whether this container's root is one of the snapshots in a directory. A pod does not mount that directory, but its own root then shows
 * the same file system: an overlay reports that of its upper directory, and the snapshotter `native` uses a bind mount.
 */
export function hasRootIn(directory: string, mounts: readonly Mount[]): boolean {
  const own = mounts.findLast(({ point }) => point === '/')
  if (own?.upperDir !== undefined) return own.upperDir.startsWith(`${directory}/`)
  return directory.endsWith('.native') && /\/snapshots\/\d+$/.test(own?.root ?? '')
}
