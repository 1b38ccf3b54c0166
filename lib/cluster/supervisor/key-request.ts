import type { NodeConfig } from '../../base/core/config.ts'
import { formatEndpoint } from '../../base/core/peer.ts'
import { advertisedEndpoints, othersIn } from '../network/addresses.ts'
import { peerUriPrefix } from '../trust/attestation.ts'
import { readIdentity } from '../trust/identity.ts'
import { proveRequests } from '../trust/key-proof.ts'
import type { KeyProof, NodeAddresses } from './api.ts'
import type { NodeKeys } from './trust-folder.ts'

/** Creates signing requests for a node's keys and signs them with its identity key. */
export async function proveKeys(keys: NodeKeys, nodeName: string): Promise<KeyProof> {
  const { peerId, publicKey, privateKey } = readIdentity(keys.identity)
  // Imported lazily: the X.509 library is large, and most starts do not need to join.
  const { makeSigningRequest } = await import('../trust/signing-request.ts')
  const names = [`uri:${peerUriPrefix}${peerId}`]
  const servingRequest = await makeSigningRequest(keys.servingKey, nodeName, names)
  const clientRequest = await makeSigningRequest(keys.clientKey, nodeName)
  const requests = { nodeName, servingRequest, clientRequest }
  return {
    publicKey: Buffer.from(publicKey).toString('base64'),
    signature: proveRequests(requests, privateKey),
    servingRequest,
    clientRequest,
  }
}

/** Returns this node's addresses, derived from its configuration and network interfaces. */
export function ownAddresses(config: NodeConfig): NodeAddresses {
  const { p2p, registry } = config
  const hints = { others: othersIn(config) }
  const members = advertisedEndpoints(p2p.listen, p2p.advertise, hints)
  const all = [...members, ...advertisedEndpoints(registry.listen, [], hints)]
  return {
    addresses: [...new Set(all.map(({ host }) => host))],
    p2p: members.filter(({ port }) => port !== 0).map(formatEndpoint),
  }
}
