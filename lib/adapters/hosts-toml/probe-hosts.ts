// A probe pulls from a reserved registry name, whose hosts.toml has one endpoint and exists only during that pull.

import { randomBytes } from 'node:crypto'
import { mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { isProbeName } from '../../base/core/probe-name.ts'
import { findHostsToml, registryUrl } from './configured-hosts.ts'
import { addressOf, type HostEntry } from './host-entry.ts'
import { rebasePaths } from './hosts-lookup.ts'
import { renderHostsToml } from './hosts-toml.ts'

const remove = (path: string) => rm(path, { recursive: true, force: true }).catch(() => {})

/** If containerd ignores the hosts.toml of this name, its request fails immediately, and involves neither DNS nor a proxy. */
export const loopbackProbeName = () => `127.${randomBytes(3).join('.')}:0`

/**
 * Calls `use` with a registry name that leads only to the endpoint at `url`, with its TLS settings and headers.
 * @param settings replace those of the endpoint
 * @returns undefined if the registry's hosts.toml lacks that endpoint, or if the signal is aborted
 * @throws if `certsDir` is not writable
 */
export async function withProbeName<T>(
  certsDir: string,
  registry: string,
  url: string,
  use: (name: string) => Promise<T>,
  {
    signal,
    name: folder = `starling-probe-${randomBytes(6).toString('hex')}.invalid`,
    ...settings
  }: Pick<HostEntry, 'headers' | 'dialTimeout'> & {
    readonly signal?: AbortSignal
    readonly name?: string
  } = {},
): Promise<T | undefined> {
  const found = await findHostsToml(certsDir, registry)
  const file = found && rebasePaths(`../${basename(found.dir)}`, found)
  const server = (file ? [...file.hosts, file.server] : [])
    .map((host) => ({
      ...host,
      url: host.url ?? registryUrl(registry),
      capabilities: undefined,
      rewrites: undefined,
      ...settings,
    }))
    .find((host) => addressOf(host) === url)
  // A stopping node has already removed its directories, and may exit before it would remove this one.
  if (server === undefined || signal?.aborted) return undefined
  const text = renderHostsToml({ registry: folder, folder, hosts: [], server, secret: true }, 'nothing')
  try {
    await mkdir(join(certsDir, folder), { mode: 0o700 })
    await writeFile(join(certsDir, folder, 'hosts.toml'), text, { mode: 0o600 })
    return await use(folder)
  } finally {
    await remove(join(certsDir, folder))
  }
}

/** Removes the directories that a killed node has left. Never rejects. */
export async function removeProbeDirs(certsDir: string): Promise<void> {
  for (const name of await readdir(certsDir).catch(() => []))
    if (isProbeName(name)) await remove(join(certsDir, name))
}
