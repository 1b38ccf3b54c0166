import { X509Certificate } from 'node:crypto'
import { complete, merge } from '../../base/core/compose.ts'
import { readsPairedDatagrams } from '../../base/core/peer.ts'
import type { PeerId } from '../../base/core/peer-id.ts'
import { splitDatagrams } from '../../base/core/split-datagrams.ts'
import { othersIn } from '../../cluster/network/addresses.ts'
import { ConnectionFailures } from '../../cluster/network/connection-failures.ts'
import { createHost } from '../../cluster/network/host.ts'
import { LinkWatch } from '../../cluster/network/link-watch.ts'
import { PeerAddresses } from '../../cluster/network/peer-addresses.ts'
import { allowForDistance } from '../../cluster/network/rpc-distance.ts'
import { createUdpTransport } from '../../cluster/network/udp-transport.ts'
import { dropOutdatedDatagrams, refuseOutdatedRequests } from '../../cluster/peers/member-traffic.ts'
import { AttestationStore } from '../../cluster/trust/attestation-store.ts'
import { loadVersion } from '../../mirror/activity/load.ts'
import { flightsVersion } from '../../mirror/flights/planner/messages.ts'
import { LastSeen } from '../../mirror/routing/last-seen.ts'
import { createNodeMembership } from '../node-membership.ts'
import type { NetworkContext } from './context.ts'

const datagramVersions = { flights: flightsVersion, activity: loadVersion }

function createTransport({ options, identity, late }: NetworkContext) {
  const { config, credentials, clock, rng, log, metrics } = options
  const connectionFailures = new ConnectionFailures(clock)
  const common = { clock, metrics, rng, credentials, connectionFailures, listen: config.p2p.listen }
  const certificate = new X509Certificate(identity.serving.certPem)
  const addresses = new PeerAddresses(
    complete(config.p2p, {
      hints: { others: othersIn(config), isNamed: (host) => certificate.checkIP(host) !== undefined },
      machine: undefined,
    }),
  )
  const link = new LinkWatch(complete({ host: () => addresses.own[0]?.host, clock, machine: undefined }))
  const attestations = new AttestationStore(
    complete(common, { logger: log, dataDir: config.dataDir, maxEntries: undefined, saveDelayMs: undefined }),
  )
  const members = () => late.membership.get()
  const host = createHost(
    complete(common, {
      attestations,
      logger: log.child({ part: 'network' }),
      isOutdated: (peerId) => members().isOutdated(peerId),
      inboundLimits: undefined,
      rpcLimits: undefined,
      pskTimeoutMs: undefined,
      duplicateGraceMs: undefined,
      maintenanceIntervalMs: undefined,
    }),
  )
  const roundTripMs = (peerId: PeerId): number => late.selector.get().roundTripMs(peerId)
  const rpc = refuseOutdatedRequests(allowForDistance(host, roundTripMs), members)
  const memberOf = (peerId: PeerId) => members().get(peerId)
  const udp = createUdpTransport(
    complete(common, {
      attestations,
      enabled: config.p2p.udp,
      readsPaired: (peerId) => readsPairedDatagrams(memberOf(peerId)),
      logger: log.child({ part: 'datagrams' }),
      receiveGate: undefined,
    }),
  )
  const heard = new LastSeen(clock)
  const observed = addresses.listenTo(heard.listenTo(udp), (peerId) => memberOf(peerId)?.record)
  const split = splitDatagrams(observed, datagramVersions)
  const datagrams = {
    membership: split.membership,
    flights: dropOutdatedDatagrams(split.flights, members),
    activity: dropOutdatedDatagrams(split.activity, members),
  }
  return { addresses, link, attestations, host, roundTripMs, rpc, udp, heard, datagrams }
}

/** Creates the connections to peers, and the membership that runs over them. */
export async function createPeers(context: NetworkContext) {
  const { options, late } = context
  const transport = createTransport(context)
  const { host, rpc, attestations, addresses, datagrams } = transport
  const membership = await createNodeMembership(options, {
    host,
    rpc,
    attestations,
    addresses,
    datagrams: datagrams.membership,
  })
  late.membership.provide(membership)
  options.observer.connected({ membership, datagrams: datagrams.activity, rpc })
  return merge(transport, { membership })
}

export type PeersStage = Awaited<ReturnType<typeof createPeers>>
