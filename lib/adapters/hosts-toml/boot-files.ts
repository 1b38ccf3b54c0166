// The files of a boot entry in `certs.d`. See boot-hosts.ts.

import { join } from 'node:path'
import { isShareable } from '../../base/core/cluster.ts'
import { isRegistryHost } from '../../base/core/reference.ts'
import { bootKeyName, isBootHost, isBootOnly } from './boot-hosts.ts'
import { addressOf, hasSettings } from './host-entry.ts'
import { diskError, nodeHostsDisk } from './hosts-disk.ts'
import { readHosts } from './hosts-folder.ts'
import { hostOfFolder, hostsFolder, originalHosts } from './hosts-lookup.ts'
import { removeAtomically, writeAtomically } from './hosts-scratch.ts'
import { fileName } from './hosts-toml.ts'

/** Talos lists its image cache before the mirrors of its configuration (siderolabs/talos, `RegistrydListenAddress`). */
const talosCacheUrl = 'http://127.0.0.1:3172'

/**
 * The registries whose own directory would take precedence over a boot entry. `*` stands for a `_default` with other settings.
 * @throws StarlingError CONFIG_INVALID
 */
export async function registriesBesideBootEntry(certsDirs: readonly string[]): Promise<string[]> {
  const dirs = (await Promise.all(certsDirs.map((dir) => readHosts(dir))))
    .flat()
    .filter(({ isCreated }) => !isCreated)
    .map((state) => ({ name: hostOfFolder(state.folder), ...originalHosts(state) }))
  // K3s and Talos also write a directory for the entry's own address.
  const addresses = dirs.flatMap(({ hosts }) =>
    hosts.filter(isBootHost).map((host) => new URL(addressOf(host)).host),
  )
  return dirs
    .filter(({ name, hosts, server }) => {
      if (name !== '*') return isRegistryHost(name) && isShareable(name) && !addresses.includes(name)
      if (hosts.some(isBootHost)) return false
      const isCacheOnly = hosts.length === 1 && hosts[0]?.url === talosCacheUrl
      return !isCacheOnly || server.url !== undefined || hasSettings(server)
    })
    .map(({ name }) => name)
}

/** Every version of containerd treats a hosts.toml with this text as if the file did not exist. */
const emptyHosts = 'server = ""\n[host]\n'

/**
 * Deletes the `_default` that the boot script has created, because its address may drop packets once Starling is gone. A directory with
 * further settings stays.
 * @returns whether the directory was the script's
 * @throws StarlingError CONFIG_INVALID, DISK_FULL
 */
export async function removeBootEntry(certsDir: string, dryRun: boolean): Promise<boolean> {
  const state = (await readHosts(certsDir)).find(({ folder }) => folder === hostsFolder('*'))
  if (state === undefined || state.link !== undefined || state.files?.join() !== bootKeyName) return false
  if (!isBootOnly(state) && state.original?.text !== emptyHosts) return false
  if (dryRun) return true
  const dir = join(certsDir, state.folder)
  try {
    // A pull reads the key file just after hosts.toml, and fails if the key is missing. So hosts.toml is emptied first, and the
    // directory is removed only after a wait.
    await writeAtomically(join(dir, fileName), { text: emptyHosts, mode: 0o644 }, nodeHostsDisk)
    await nodeHostsDisk.settle()
    await removeAtomically(dir, nodeHostsDisk)
  } catch (error) {
    throw diskError(error, dir)
  }
  return true
}
