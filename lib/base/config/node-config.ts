import type { AccessPolicy } from '../core/access-policy.ts'
import type { NodeConfig } from '../core/config.ts'
import { diskLimits } from '../core/disk-space.ts'
import { endpoints, milliseconds } from './config-values.ts'
import type { EffectiveDocument } from './effective-document.ts'
import type { NodeRole } from './join-config.ts'
import { normaliseKeep, normaliseKeepUsed } from './keep-section.ts'
import { normaliseTransfer } from './transfer-section.ts'

/** Converts the effective document to internal types and units. */
export function toNodeConfig(
  document: EffectiveDocument,
  token: string | undefined,
  role: NodeRole | undefined,
): NodeConfig {
  const { registry, boot, p2p, store, ops, health, supervisor, server, prefetch } = document
  const { authority, kubelet, ...trust } = document.trust
  const [plainListen] = endpoints(registry.plainListen ?? [])
  const [healthListen] = endpoints(health.listen ?? [])
  const limits = diskLimits(document.keepUsed.evictionPercent)
  const keep = normaliseKeep(document.keep, document.keepBudget)
  const keepUsed = normaliseKeepUsed(document.keepUsed)
  return {
    node: document.node,
    dataDir: document.dataDir,
    registries: document.registries,
    registry: {
      listen: endpoints(registry.listen),
      ...(plainListen && { plainListen }),
      workers: registry.workers,
      stallTimeoutMs: milliseconds(registry.stallTimeout),
      maxConnections: registry.maxConnections,
    },
    ...(boot.port !== undefined && { boot: { port: boot.port, dir: boot.dir } }),
    transfer: normaliseTransfer(document.transfer, limits),
    diskLimits: limits,
    p2p: { listen: endpoints(p2p.listen), advertise: endpoints(p2p.advertise), udp: p2p.udp },
    bootstrap: endpoints(document.bootstrap),
    store: store.type === 'oci-layout' ? store : { ...store, contentPath: store.contentPath },
    auditIntervalMs: milliseconds(document.auditInterval),
    trust,
    ...(authority !== undefined && { trustAuthority: authority }),
    ...(kubelet !== undefined && { trustKubelet: kubelet }),
    ops: { socket: ops.socket, listen: endpoints(ops.listen ?? [])[0] },
    ...(healthListen && { health: { listen: healthListen, metrics: health.metrics } }),
    log: document.log,
    metrics: document.metrics,
    images: document.images,
    shutdownGraceMs: milliseconds(document.shutdownGrace),
    certsDir: document.certsDir,
    excludeReferences: document.excludeReferences,
    access: accessPolicy(document),
    shareLatest: document.shareLatest,
    retainLayers: document.retainLayers,
    disableDefaultRegistryEndpoint: document['disable-default-registry-endpoint'],
    blockedRegistries: document.blockedRegistries,
    manageHosts: document.manageHosts,
    removeHostsAtStop: document.removeHostsAtStop,
    tagModes: document.resolveTags,
    flights: document.flights,
    flightPatienceMs: milliseconds(document.flightPatience),
    disputedTags: document.disputedTags,
    spread: document.spread,
    ...(keep !== undefined && { keep }),
    ...(keepUsed !== undefined && { keepUsed }),
    maxKeptCopies: document.keepUsed.maxPerNode,
    ...(prefetch.enabled && { prefetch: { ...(prefetch.kinds && { kinds: prefetch.kinds }) } }),
    ...(server !== undefined && { join: { server, token, tokenFile: document.tokenFile } }),
    ...(role !== undefined && { role }),
    supervisor: {
      listen: endpoints(supervisor.listen),
      advertise: endpoints(supervisor.advertise),
      names: supervisor.names,
      certificateLifetimeMs: milliseconds(supervisor.certificateLifetime),
      keepNamesMs: milliseconds(supervisor.keepNames),
      embeddedRegistry: document['embedded-registry'],
      metrics: document['supervisor-metrics'],
    },
  }
}

export function accessPolicy({
  private: names,
  public: exceptions,
}: Pick<EffectiveDocument, 'private' | 'public'>): AccessPolicy {
  const { repositories, imports, duringOutage } = exceptions
  return {
    ...(typeof names === 'string' ? { mode: names, listed: [] } : { mode: 'list', listed: names }),
    publicRepositories: repositories,
    sharesImports: imports,
    outageAudience: duringOutage === true ? 'all' : duringOutage || 'none',
  }
}
