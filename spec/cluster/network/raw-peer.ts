import type { TestContext } from 'node:test'
import type { SecureContext } from 'node:tls'
import { gossipsub, StrictNoSign } from '@chainsafe/libp2p-gossipsub'
import type { Connection, MultiaddrConnection, Stream } from '@libp2p/interface'
import { peerIdFromString } from '@libp2p/peer-id'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { passCertificateGate } from '../../../lib/cluster/network/certificate-gate.ts'
import { ChannelCertificates } from '../../../lib/cluster/network/channel-certificate.ts'
import { Gates } from '../../../lib/cluster/network/gates.ts'
import { toLibp2pKey } from '../../../lib/cluster/network/identity-key.ts'
import { type ClusterNode, createNode } from '../../../lib/cluster/network/libp2p-node.ts'
import { toMultiaddr } from '../../../lib/cluster/network/multiaddrs.ts'
import { passPskGate } from '../../../lib/cluster/network/psk-gate.ts'
import { Refusals } from '../../../lib/cluster/network/refusals.ts'
import { passTlsGate } from '../../../lib/cluster/network/tls-gate.ts'
import { makeTestCredentials, type TestAuthority } from '../../support/test-trust.ts'
import { constantCredentials, MemoryAttestations, Recorder, systemClock, type TestHost } from './test-host.ts'

/** A cluster member whose streams the test controls directly. */
export interface RawPeer {
  readonly node: ClusterNode
  readonly peerId: PeerId
  readonly endpoint: Endpoint
  connect(to: TestHost, options?: { force: boolean }): Promise<Connection>
  open(to: TestHost, protocol: string): Promise<Stream>
}

export async function startRawPeer(
  t: Pick<TestContext, 'after'>,
  authority: TestAuthority,
  options: { readonly showInTls?: (own: CredentialSet) => Promise<SecureContext> } = {},
): Promise<RawPeer> {
  const set = await makeTestCredentials('raw', { authority })
  const recorder = new Recorder()
  const credentials = constantCredentials(set)
  const refusals = new Refusals({ logger: recorder, metrics: recorder, clock: systemClock })
  const attestations = new MemoryAttestations(set)
  const gates = new Gates({ credentials, attestations, clock: systemClock, refusals })
  if (options.showInTls !== undefined) {
    gates.pass = gatesThatShow(await options.showInTls(set), set, attestations)
  }
  const node = await createNode({
    privateKey: toLibp2pKey(set.identityPrivateKey),
    inbound: { isRateLimited: () => false, denies: () => false, settled: () => {}, failed: () => {} },
    gates,
    gossip: gossipsub({ globalSignaturePolicy: StrictNoSign, allowPublishToZeroTopicPeers: true }),
    maxConnections: 100,
  })
  t.after(() => node.stop())
  await node.libp2p.start()
  const endpoint = await node.transport.listen({ host: '127.0.10.2', port: 0 })
  const connect: RawPeer['connect'] = (to, options = { force: false }) =>
    node.libp2p.dial(toMultiaddr(to.endpoint), options)
  return {
    node,
    peerId: set.peerId,
    endpoint,
    connect,
    open: async (to, protocol) => (await connect(to)).newStream([protocol]),
  }
}

/** Runs all three gates, with a TLS certificate that `Gates` would not present. */
function gatesThatShow(context: SecureContext, set: CredentialSet, attestations: MemoryAttestations) {
  const certificates = new ChannelCertificates()
  const options = { credentials: constantCredentials(set), attestations, clock: systemClock, certificates }
  return async (connection: MultiaddrConnection, signal: AbortSignal) => {
    const role = connection.direction === 'outbound' ? 'dialer' : 'listener'
    const channelKey = await passPskGate(connection, role, set.keyring, signal)
    const secured = await passTlsGate(connection, role, context, signal)
    const shown = { channelKey, own: attestations.own(), expected: undefined }
    const peerId = await passCertificateGate(secured, role, shown, options, signal)
    const admitted = Object.assign(secured.stream, { remoteAddr: connection.remoteAddr })
    return { connection: admitted as MultiaddrConnection, remotePeer: peerIdFromString(peerId) }
  }
}
