// The two ends of a boot entry: the files that a serving node mounts, and the registry settings of a new node.

import { mkdir, rename, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { bootFileNames, bootPaths } from '../../lib/base/core/boot-entry.ts'
import { type BootData, type BootKey, withBootHosts, withBootKey } from '../../lib/cluster/trust/boot-keys.ts'

/** The Secret's data with both kinds of key. */
export async function createBootKeys(hosts: readonly string[] = []) {
  const full = await withBootKey(await withBootHosts({}, hosts, Date.now()), 'full', Date.now())
  const { data, key } = await withBootKey(full.data, 'public', Date.now())
  return { data, full: full.key, public: key }
}

export async function writeBootFiles(dir: string, data: BootData): Promise<void> {
  await mkdir(dir, { recursive: true })
  for (const name of Object.values(bootFileNames)) {
    await writeFile(join(dir, `${name}.new`), data[name] ?? '', { mode: 0o600 })
    await rename(join(dir, `${name}.new`), join(dir, name))
  }
}

/**
 * Writes a registry's directory of `certs.d`, with the boot entry before the registry.
 * @param server the lines that describe the registry
 */
export async function writeBootHosts(
  dir: string,
  server: string,
  address: string,
  key: BootKey,
): Promise<void> {
  await mkdir(dir, { recursive: true })
  await writeFile(join(dir, 'boot-ca.pem'), key.caPem)
  await writeFile(join(dir, 'boot-key.pem'), key.certPem + key.keyPem, { mode: 0o600 })
  const entry = [
    `[host."https://${address}${bootPaths.first}"]`,
    'capabilities = ["pull", "resolve"]',
    'override_path = true',
    'ca = "boot-ca.pem"',
    'client = "boot-key.pem"',
  ]
  await writeFile(join(dir, 'hosts.toml'), [server, ...entry, ''].join('\n'))
}
