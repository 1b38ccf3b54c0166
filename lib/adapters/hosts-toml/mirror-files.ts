// Containerd fails every pull from a registry whose hosts.toml names an unusable TLS file. A file that a node maintains is therefore its
// own TLS file. Two cases need the node's client certificate instead, and name files.

import { join } from 'node:path'
import { readClientTls } from '../../base/config/pem-files.ts'
import type { NodeConfig, TrustFiles } from '../../base/core/config.ts'
import { mapPaths, type RegistryHosts } from './host-entry.ts'
import { diskError, type HostsDisk } from './hosts-disk.ts'
import { readHostsFile } from './hosts-folder.ts'
import { makeCertsDir, writeAtomically } from './hosts-scratch.ts'

/** The TLS files with which containerd connects to the mirror. */
export type MirrorFiles = Pick<TrustFiles, 'serverCa' | 'clientCert' | 'clientKey'>

/** Copies of the server CA, and of the client certificate with its key. One file for both keeps a renewal atomic. */
export const copyNames = ['.starling.ca.pem', '.starling.client.pem'] as const

/** Stands for the hosts.toml itself during planning. It is absolute, so that a copy for another directory keeps it. */
export const ownFile = '/.starling/hosts.toml'
export const embedded: MirrorFiles = { serverCa: ownFile, clientCert: ownFile, clientKey: ownFile }

export function copiesIn(certsDir: string): MirrorFiles {
  const [serverCa, client] = [join(certsDir, copyNames[0]), join(certsDir, copyNames[1])]
  return { serverCa, clientCert: client, clientKey: client }
}

/**
 * Returns the TLS files that hosts.toml names.
 * - Without `manageHosts`, nothing would renew embedded material, so it names the trust files.
 * - After a redirect, containerd connects to a peer, which refuses a loopback certificate. The data directory can be deleted while no node
 *   is running, so trust files from there are copied to `certs.d`.
 */
export function mirrorFilesOf({ trust, dataDir, certsDir, manageHosts, transfer }: NodeConfig): MirrorFiles {
  if (manageHosts !== true) return trust
  if ((transfer?.mode ?? 'proxy') === 'proxy') return embedded
  const areGenerated = [trust.serverCa, trust.clientCert, trust.clientKey].some((file) =>
    file.startsWith(join(dataDir, '/')),
  )
  return areGenerated ? copiesIn(certsDir) : trust
}

/** Replaces `ownFile` with a name. Undefined removes the TLS settings that name it. */
export function withOwnFile(file: RegistryHosts, name: string | undefined): RegistryHosts {
  const change = (host: RegistryHosts['hosts'][number]) => {
    if (host.ca?.includes(ownFile) !== true) return host
    return name === undefined ? { ...host, ca: undefined, client: undefined } : mapPaths(host, () => name)
  }
  return { ...file, hosts: file.hosts.map(change), server: file.server && change(file.server) }
}

/** Returns why containerd could not load the files, or undefined if it can. */
export async function mirrorFilesProblem(files: MirrorFiles): Promise<string | undefined> {
  const read = await readClientTls(files)
  return 'problem' in read ? read.problem : undefined
}

/**
 * Brings the copies up to date. Unusable originals change nothing.
 * @throws StarlingError CONFIG_INVALID, DISK_FULL
 */
export async function updateCopies({ trust, certsDir }: NodeConfig, disk: HostsDisk): Promise<void> {
  const wanted = await readClientTls(trust)
  if ('problem' in wanted) return
  const { serverCa, clientCert } = copiesIn(certsDir)
  try {
    for (const [path, text] of [
      [serverCa, wanted.ca],
      [clientCert, `${wanted.cert.trimEnd()}\n${wanted.key}`],
    ] as const) {
      const current = await readHostsFile(path)
      if (typeof current === 'object' && current.text === text && current.mode === 0o600) continue
      await makeCertsDir(certsDir, disk)
      await writeAtomically(path, { text }, disk)
    }
  } catch (error) {
    throw diskError(error, certsDir)
  }
}
