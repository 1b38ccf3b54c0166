import { isDeepStrictEqual } from 'node:util'
import type { NodeConfig } from '../core/config.ts'

/**
 * How a changed key takes effect: immediately, through a new listener or new limits, by restarting the peer network, or
 * at the next start.
 */
type ChangeEffect = 'at once' | 'registry' | 'network' | 'next start'

const effects: Readonly<Record<keyof NodeConfig, ChangeEffect>> = {
  node: 'next start',
  dataDir: 'next start',
  trustAuthority: 'next start',
  trustKubelet: 'next start',
  role: 'next start',
  ops: 'next start',
  health: 'next start',
  boot: 'next start',
  log: 'next start',
  metrics: 'next start',
  shutdownGraceMs: 'next start',
  join: 'next start',
  registry: 'registry',
  transfer: 'registry',
  diskLimits: 'registry',
  p2p: 'network',
  bootstrap: 'network',
  store: 'network',
  auditIntervalMs: 'network',
  excludeReferences: 'network',
  shareLatest: 'network',
  retainLayers: 'network',
  flightPatienceMs: 'network',
  registries: 'at once',
  registriesText: 'at once',
  revision: 'at once',
  trust: 'at once',
  images: 'at once',
  certsDir: 'at once',
  disableDefaultRegistryEndpoint: 'at once',
  blockedRegistries: 'at once',
  manageHosts: 'at once',
  removeHostsAtStop: 'at once',
  access: 'at once',
  tagModes: 'at once',
  flights: 'at once',
  disputedTags: 'at once',
  spread: 'at once',
  keep: 'at once',
  keepUsed: 'at once',
  maxKeptCopies: 'at once',
  prefetch: 'at once',
  supervisor: 'at once',
}

export function keysByEffect(effect: ChangeEffect): readonly (keyof NodeConfig)[] {
  return (Object.keys(effects) as (keyof NodeConfig)[]).filter((key) => effects[key] === effect)
}

/** The listener of a server, and the names in its certificate, are fixed when it starts. */
function placeOfServer({ supervisor }: NodeConfig): object {
  const free = { certificateLifetimeMs: 0, keepNamesMs: 0, embeddedRegistry: false, metrics: false }
  return { ...supervisor, ...free }
}

/** Changed keys that apply only after a restart. */
export function keysNeedingRestart(running: NodeConfig, next: NodeConfig): (keyof NodeConfig)[] {
  const keys = keysByEffect('next start').filter((key) => !isDeepStrictEqual(running[key], next[key]))
  return isDeepStrictEqual(placeOfServer(running), placeOfServer(next)) ? keys : [...keys, 'supervisor']
}

/** The actions with which the running mirror applies a configuration change. */
export interface MirrorChange {
  /** The registry API needs a new listener, because its addresses or worker count changed. */
  readonly listener: boolean
  /** The transfer limits changed. */
  readonly bounds: boolean
  /** The peer network has to restart. */
  readonly network: boolean
}

export function mirrorChange(before: NodeConfig, after: NodeConfig): MirrorChange {
  const differs = (part: (config: NodeConfig) => unknown) => !isDeepStrictEqual(part(before), part(after))
  return {
    listener: differs(({ registry }) => ({ ...registry, stallTimeoutMs: 0 })),
    bounds: differs(({ registry, transfer, diskLimits }) => [registry.stallTimeoutMs, transfer, diskLimits]),
    network: keysByEffect('network').some((key) => differs((config) => config[key])),
  }
}
