import { createECDH, createHash, createPublicKey } from 'node:crypto'
import { encodeFrame, FrameDecoder } from '../../../lib/cluster/network/frames.ts'
import { decodeAttestationList, encodeAttestationList } from '../../../lib/cluster/trust/attestation-list.ts'
import { certifyClient } from '../../../lib/cluster/trust/certificates.ts'
import { type ChannelRole, signChannelProof } from '../../../lib/cluster/trust/channel-proof.ts'
import { DatagramCipher, DatagramOpener } from '../../../lib/cluster/trust/datagram-cipher.ts'
import { type ProvedRequests, proveRequests } from '../../../lib/cluster/trust/key-proof.ts'
import { makePsk } from '../../../lib/cluster/trust/keyring.ts'
import { PairSecrets } from '../../../lib/cluster/trust/pair-secrets.ts'
import {
  deriveChannelKey,
  makeDialerPreamble,
  makeListenerPreamble,
  readDialerPreamble,
} from '../../../lib/cluster/trust/psk-handshake.ts'
import { formatRevocations, readRevocations } from '../../../lib/cluster/trust/revocation-list.ts'
import { type Format, holdsReleased } from '../../support/released-fixtures.ts'
import { makeTestAuthority, testTerms } from '../../support/test-trust.ts'
import { makeIdentity } from '../catalog/replica/support.ts'

const sha256 = (text: string) => createHash('sha256').update(text).digest()

// Keys come from these texts, so that none has to be committed.
const identity = makeIdentity('alpha')
const psk = makePsk(sha256('the PSK of the fixtures'))

/** A certificate with the key that signed the revocations. */
async function signerCertificate(): Promise<string> {
  const pair = createECDH('prime256v1')
  pair.setPrivateKey(sha256('the server CA of the fixtures'))
  const point = pair.getPublicKey()
  const [x, y] = [point.subarray(1, 33), point.subarray(33)].map((part) => part.toString('base64url'))
  const key = createPublicKey({ key: { kty: 'EC', crv: 'P-256', x: x!, y: y! }, format: 'jwk' })
  const { serverCa } = await makeTestAuthority()
  return certifyClient(serverCa, 'signer', key.export({ type: 'spki', format: 'der' }), testTerms())
}

interface Datagrams {
  readonly bootSalt: Uint8Array
  readonly bodies: readonly Uint8Array[]
}

interface Salts {
  readonly dialerSalt: Uint8Array
  readonly listenerSalt: Uint8Array
}

/** Datagrams are paired if they have a recipient, and signed otherwise. */
function datagramFormat(recipient?: typeof identity): Format<Datagrams> {
  return {
    read(bytes) {
      const opener = new DatagramOpener({
        ...(recipient && { self: recipient.peerId, secrets: new PairSecrets(recipient.privateKey) }),
        keyring: () => [psk],
        isAttested: (peer) => peer === identity.peerId,
      })
      const datagrams = new FrameDecoder({ maxFrameSizeBytes: 2048 }).push(bytes)
      const opened = datagrams.map((datagram) => opener.open(datagram))
      return {
        bootSalt: datagrams[0]?.subarray(37, 53),
        bodies: opened.map((result) => (result.ok ? result.body : result.reason)),
      }
    },
    write({ bootSalt, bodies }) {
      const secrets = new PairSecrets(identity.privateKey)
      const datagramCipher = new DatagramCipher({ ...identity, secrets, keyring: () => [psk], bootSalt })
      return Buffer.concat(bodies.map((body) => encodeFrame(datagramCipher.encrypt(body, recipient?.peerId))))
    },
  }
}

holdsReleased('trust', {
  revocations: {
    read: async (bytes) =>
      readRevocations(Buffer.from(bytes).toString(), await signerCertificate(), 'fixture'),
    write: formatRevocations,
  },
  datagrams: datagramFormat(),
  pairedDatagrams: datagramFormat(makeIdentity('beta')),
  dialerPreamble: {
    read: (bytes) => ({ salt: readDialerPreamble([psk], bytes)?.salt }),
    write: ({ salt }: { salt: Uint8Array }) => makeDialerPreamble(psk, salt),
  },
  listenerPreamble: {
    write: ({ dialerSalt, salt }: { dialerSalt: Uint8Array; salt: Uint8Array }) =>
      makeListenerPreamble(psk, dialerSalt, salt),
  },
  channelProof: {
    write({ role, exported, ...salts }: Salts & { role: ChannelRole; exported: Uint8Array }) {
      const key = deriveChannelKey(psk, salts.dialerSalt, salts.listenerSalt)
      return signChannelProof(identity.privateKey, role, { key, exported })
    },
  },
  joinProof: {
    write: (requests: ProvedRequests) => Buffer.from(proveRequests(requests, identity.privateKey), 'base64'),
  },
  attestations: { read: (bytes) => decodeAttestationList(bytes, 10), write: encodeAttestationList },
})
