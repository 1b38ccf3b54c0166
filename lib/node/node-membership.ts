import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { hashPrivate } from '../base/config/private-names.ts'
import { complete } from '../base/core/compose.ts'
import type { NodeConfig } from '../base/core/config.ts'
import type { Endpoint } from '../base/core/peer.ts'
import { version } from '../base/system/version.ts'
import type { MembershipOptions, RunningMembership } from '../cluster/membership/options.ts'
import { createMembershipService } from '../cluster/membership/service.ts'
import { createBootstrapResolver } from '../cluster/network/bootstrap-resolver.ts'
import type { LinkWatch } from '../cluster/network/link-watch.ts'
import { machineAddresses } from '../cluster/network/machine-addresses.ts'
import type { PeerAddresses } from '../cluster/network/peer-addresses.ts'
import { checkForClone } from '../cluster/peers/clone-check.ts'
import { certificateKeyHashOf } from '../cluster/trust/certificate-chain.ts'
import type { PeerNetwork, PeerNetworkOptions } from '../mirror/wiring/peer-network-parts.ts'

interface HostAndAddresses {
  readonly host: PeerNetwork['host']
  readonly addresses: PeerAddresses
}

/** Creates the membership service, with the record that describes this node to its peers. */
export async function createNodeMembership(
  options: PeerNetworkOptions,
  parts: HostAndAddresses & Pick<MembershipOptions, 'datagrams' | 'rpc' | 'attestations'>,
): Promise<RunningMembership> {
  const { config, credentials, settings, addPeers, clock, rng, log, metrics } = options
  const { host, addresses, datagrams, rpc, attestations } = parts
  const set = credentials.current()
  const resolveBootstrap = createBootstrapResolver(config.bootstrap, log)
  return createMembershipService(
    complete({
      clock,
      rng,
      logger: log,
      metrics,
      datagrams,
      rpc,
      connector: host,
      attestations,
      isSelfRevoked: options.isSelfRevoked,
      privateKey: set.identityPrivateKey,
      own: {
        peerId: set.peerId,
        name: config.node.name,
        p2p: addresses.own,
        registryPort: config.registry.listen[0]?.port ?? 0,
        zone: config.node.zone,
        role: options.role,
        version,
        certificateKeyHash: certificateKeyHashOf(set.serving.certPem),
        startedMs: options.cloneGuard.startedMs,
        createdMs: Math.min(options.cloneGuard.startedMs, await createdMsOf(config)),
        privateHash: hashPrivate(config.access),
      },
      onDuplicateIdentity: (record) =>
        void checkForClone(record, { cloneGuard: options.cloneGuard, host, addresses }),
      registries: settings.current().mirrors.names,
      bootstrap: async () => (await addPeers(await resolveBootstrap())).filter((at) => !addresses.isOwn(at)),
      endpointsOf: (record) => addresses.of(record),
      snapshotPath: join(config.dataDir, 'members'),
      settings: undefined,
    }),
  )
}

/** The data directory outlasts a reboot, and containerd's socket precedes the installation. A machine image has neither. */
async function createdMsOf({ dataDir, store }: NodeConfig): Promise<number> {
  const data = await stat(dataDir).catch(() => undefined)
  const socket = store.type === 'containerd' ? await stat(store.socket).catch(() => undefined) : undefined
  // A file system that records no birth time reports 0.
  return Math.floor(Math.min(data?.birthtimeMs || Infinity, socket?.mtimeMs || Infinity))
}

/** Updates the node's record and link state from the machine's current addresses. */
export function refreshAddresses(
  parts: HostAndAddresses & { link: LinkWatch; membership: RunningMembership },
): void {
  const { addresses, link, membership, host } = parts
  const isOwn = (endpoint: Endpoint) => addresses.isOwn(endpoint)
  const before = addresses.own.filter(isOwn)
  const machine = machineAddresses()
  addresses.look(machine)
  link.check(machine)
  membership.setFacts({ p2p: addresses.own })
  // Connections from a removed address stall without reporting an error.
  if (!before.every(isOwn)) for (const { peerId } of host.connections()) void host.disconnect(peerId)
}
