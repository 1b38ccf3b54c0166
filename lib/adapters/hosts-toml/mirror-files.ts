// Containerd fails every pull from a registry whose hosts.toml names an unusable TLS file. A file that a node maintains is therefore its
// own TLS file. Without `manageHosts`, nothing would renew that material, so the file names the trust files instead.

import type { TrustFiles } from '../../base/core/config.ts'
import { mapPaths, type RegistryHosts } from './host-entry.ts'

/** The TLS files with which containerd connects to the mirror. */
export type MirrorFiles = Pick<TrustFiles, 'serverCa' | 'clientCert' | 'clientKey'>

/** Stands for the hosts.toml itself during planning. It is absolute, so that a copy for another directory keeps it. */
export const ownFile = '/.starling/hosts.toml'
export const embedded: MirrorFiles = { serverCa: ownFile, clientCert: ownFile, clientKey: ownFile }

/** Replaces `ownFile` with a name. Undefined removes the TLS settings that name it. */
export function withOwnFile(file: RegistryHosts, name: string | undefined): RegistryHosts {
  const change = (host: RegistryHosts['hosts'][number]) => {
    if (host.ca?.includes(ownFile) !== true) return host
    return name === undefined ? { ...host, ca: undefined, client: undefined } : mapPaths(host, () => name)
  }
  return { ...file, hosts: file.hosts.map(change), server: file.server && change(file.server) }
}
