import { hostname } from 'node:os'
import type { NodeConfig } from '../core/config.ts'
import { readIpv6Interfaces } from '../system/ipv6.ts'
import { isSmallMachine } from '../system/machine-size.ts'
import type { ConfigDocument } from './config-document.ts'
import { parseConfig } from './config-file.ts'
import { deepFreeze } from './deep-freeze.ts'
import type { NodeRole } from './join-config.ts'
import type { RegistriesDocument } from './registries-schema.ts'

export interface CreateConfigOptions {
  /** The base for relative paths. Defaults to the working directory. */
  readonly folder?: string
  /** The content of registries.yaml. If absent, the file is read and watched. */
  readonly registries?: RegistriesDocument
  readonly role?: NodeRole
}

/**
 * A configuration from values, with the keys, units and defaults of config.yaml.
 * @throws StarlingError, StarlingErrors CONFIG_INVALID, with the line and column of the mistake in the values as indented JSON
 */
export function createConfig(values: ConfigDocument, options: CreateConfigOptions = {}): NodeConfig {
  const { folder = process.cwd(), registries, role } = options
  const config = parseConfig(JSON.stringify(values, undefined, 2), 'config', {
    hostname: hostname(),
    ipv6: readIpv6Interfaces() !== undefined,
    small: isSmallMachine(),
    folder,
    role,
  })
  if (registries === undefined) return config
  return deepFreeze({ ...config, registriesText: JSON.stringify(registries, undefined, 2) })
}
