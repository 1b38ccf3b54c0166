import { access, constants } from 'node:fs/promises'
import { join } from 'node:path'
import { mirrorUrl } from '../../base/config/mirror-url.ts'
import { readClientTls } from '../../base/config/pem-files.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import { StarlingError } from '../../base/core/errors.ts'
import { readHosts } from './hosts-folder.ts'
import { effectiveHosts } from './hosts-lookup.ts'
import { earlierKeyFiles } from './migration.ts'
import type { MirrorFiles } from './mirror-files.ts'
import type { MirrorAccess } from './registry-hosts.ts'

/**
 * How a client on this node reaches its mirror.
 * @param files default: the node's trust files. Containerd's material appears only with hosts.toml, which is later than a peer's
 * first request.
 * @throws StarlingError CONFIG_INVALID
 */
export function mirrorAccess(config: NodeConfig, files: MirrorFiles = config.trust): MirrorAccess {
  const url = mirrorUrl(config.registry.listen)
  if (url === undefined) {
    throw new StarlingError('CONFIG_INVALID', 'registry.listen has no fixed port to write to hosts.toml', {
      hint: 'set a port other than 0',
    })
  }
  return { url, ca: files.serverCa, clientCert: files.clientCert, clientKey: files.clientKey }
}

/** Whether a generated hosts.toml names TLS files of this node, or their copies, that containerd cannot load. */
export async function hasBrokenMirrorEntry({ certsDir, trust }: NodeConfig): Promise<boolean> {
  const ownKeys = [trust.clientKey, ...earlierKeyFiles(certsDir)]
  for (const state of await readHosts(certsDir)) {
    const { hosts, server } = effectiveHosts(state)
    for (const { ca: [ca = ''] = [], client: [[cert = '', key = cert] = []] = [] } of [...hosts, server]) {
      if (!state.isReplaced || !ownKeys.includes(key)) continue
      const full = (path: string) => (path.startsWith('/') ? path : join(certsDir, state.folder, path))
      const read = await readClientTls({ serverCa: full(ca), clientCert: full(cert), clientKey: full(key) })
      if ('problem' in read) return true
    }
  }
  return false
}

/**
 * A hosts.toml that names a missing file makes every pull of its registry fail.
 * @throws StarlingError TRUST_FILE_INVALID
 */
export async function checkMirrorFiles({ trust }: NodeConfig): Promise<void> {
  for (const file of [trust.serverCa, trust.clientCert, trust.clientKey]) {
    await access(file, constants.R_OK).catch((error: unknown) => {
      throw new StarlingError(
        'TRUST_FILE_INVALID',
        'cannot read this file, which containerd needs to connect to the mirror',
        {
          hint: 'create it with starling trust init, or correct the trust paths in the configuration',
          position: { file },
          cause: error,
        },
      )
    })
  }
}
