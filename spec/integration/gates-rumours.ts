import { randomBytes } from 'node:crypto'
import { createSocket } from 'node:dgram'
import type { Keyring } from '../../lib/base/core/credentials.ts'
import type { PeerView } from '../../lib/base/core/ops-view.ts'
import type { Endpoint, MemberState } from '../../lib/base/core/peer.ts'
import { type PeerId, publicKeyFromPeerId, shortIdOf } from '../../lib/base/core/peer-id.ts'
import { encodeMessage, messageType } from '../../lib/cluster/membership/machine/messages.ts'
import { DatagramCipher } from '../../lib/cluster/trust/datagram-cipher.ts'
import { makeIdentityPem, readIdentity } from '../../lib/cluster/trust/identity.ts'

/** Sends membership updates in datagrams that are encrypted with the PSK and signed, as a node does. */
export interface RumourSender {
  /** Sends one datagram that claims this state for all `members`, with their incarnation raised by `raiseBy`. */
  send(to: Endpoint, members: readonly PeerView[], rumour: { state: MemberState; raiseBy: number }): void
  close(): void
}

/** `identityPem` defaults to a new identity, which is not a member. */
export function rumourSender(options: { keyring: Keyring; identityPem?: string }): RumourSender {
  const { publicKey, privateKey } = readIdentity(options.identityPem ?? makeIdentityPem())
  const keyring = () => options.keyring
  const datagramCipher = new DatagramCipher({ publicKey, privateKey, keyring, bootSalt: randomBytes(16) })
  const socket = createSocket('udp4')
  socket.on('error', () => {})
  return {
    send(to, members, { state, raiseBy }) {
      const updates = members.map(({ peerId, incarnation }) => ({
        shortId: shortIdOf(publicKeyFromPeerId(peerId as PeerId)),
        incarnation: incarnation + raiseBy,
        state,
        hash: '00'.repeat(16),
      }))
      const body = encodeMessage({
        type: messageType.gossip,
        sequence: 0,
        incarnation: 1,
        hash: '00'.repeat(16),
        updates,
      })
      socket.send(datagramCipher.encrypt(body), to.port, to.host, () => {})
    },
    close: () => void socket.close(),
  }
}
