import type { NodeConfig } from './config.ts'

export {
  type AccessPolicy,
  hasOutageException,
  hasPrivateImages,
  unrestrictedAccess,
} from './access-policy.ts'

/** @deprecated Read the fields of `NodeConfig` directly. */
export const resolveConfig = (config: NodeConfig): NodeConfig => config
