import { readFile, stat } from 'node:fs/promises'
import { ContainerdClient } from '../../adapters/stores/containerd/client.ts'

/** Returns the environment of the containerd behind a socket, or undefined if that process is stopped or not visible. */
export async function readContainerdEnvironment(socket: string): Promise<Record<string, string> | undefined> {
  using client = new ContainerdClient(socket)
  const id = await client.process().catch(() => undefined)
  if (id === undefined || id.pidns !== (await stat('/proc/self/ns/pid')).ino) return undefined
  const text = await readFile(`/proc/${id.pid}/environ`, 'utf8').catch(() => undefined)
  if (text === undefined) return undefined
  return Object.fromEntries(text.split('\0').map((entry) => entry.split(/=(.*)/s, 2)))
}
