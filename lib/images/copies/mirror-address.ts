import { mirrorAccess } from '../../adapters/hosts-toml/mirror-access.ts'
import type { NodeConfig } from '../../base/core/config.ts'
import type { MirrorAddress } from './mirror-client.ts'

/**
 * Names the node's own TLS files. Containerd's material appears only with hosts.toml, which is later than a peer's first request.
 * @throws StarlingError CONFIG_INVALID
 */
export const mirrorAddress = (config: NodeConfig): MirrorAddress => mirrorAccess(config)
