// A boot entry is a host in a new node's registry settings that leads to the other nodes' mirrors, until its own Starling runs.

import type { NodeConfig } from './config.ts'
import type { Endpoint } from './peer.ts'

/** The Secret with the boot entry's CA and keys. It is outside the Helm release, so that a rollback restores no revoked key. */
export const bootSecretName = 'starling-boot'

export const defaultBootFolder = '/etc/starling-boot'

/** The keys of that Secret that the pods mount, which are also the file names in `boot.dir`. */
export const bootFileNames = {
  /** The serving certificate, followed by the boot CA's. */
  servingCert: 'tls.crt',
  servingKey: 'tls.key',
  /** Exactly the client certificates that are accepted now. */
  clients: 'clients.crt',
} as const

/** A `full` key follows the access rules of a node's own containerd. A `public` key reads no private content. */
export type BootKeyKind = 'full' | 'public'

export const bootCommonNames: Readonly<Record<BootKeyKind, string>> = {
  full: 'starling-boot',
  public: 'starling-boot-public',
}

const bootRoot = '/starling-boot'

/** The aliases of `/v2` for the entry before the registry, and for the one after it. Containerd needs `override_path` for both. */
export const bootPaths = { first: `${bootRoot}/v2`, second: `${bootRoot}/after/v2` } as const

/** @param address `host:port`, with an IPv6 address in brackets */
export function bootUrl(address: string, entry: keyof typeof bootPaths): string {
  return `https://${address}${bootPaths[entry]}`
}

/** Whether a host of hosts.toml or an endpoint of registries.yaml is a boot entry. The scheme is optional, as it is for containerd. */
export function isBootUrl(url: string): boolean {
  const path = URL.parse(url.includes('://') ? url : `https://${url}`)?.pathname.replace(/\/+$/, '')
  return path === bootPaths.first || path === bootPaths.second
}

/** The addresses on which a node serves new nodes. Empty if the boot entry is off. */
export function bootEndpoints({ boot, registry }: Pick<NodeConfig, 'boot' | 'registry'>): Endpoint[] {
  if (boot === undefined) return []
  return Array.from(new Set(registry.listen.map(({ host }) => host)), (host) => ({ host, port: boot.port }))
}
