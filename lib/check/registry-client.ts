import { upstreamHosts } from '../config/hosts/upstream-hosts.ts'
import type { RegistriesPlan } from '../config/registries-file.ts'
import type { NodeConfig } from '../core/config.ts'
import { RegistryClient } from '../upstream/registry-client.ts'

/** A client for one check, which must dispose of it. */
export function openRegistryClient(config: NodeConfig, plan: RegistriesPlan): RegistryClient {
  return new RegistryClient((registry) => upstreamHosts(config, plan, registry))
}
