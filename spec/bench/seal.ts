import { randomBytes } from 'node:crypto'
import { DatagramCipher, DatagramOpener } from '../../lib/cluster/trust/datagram-cipher.ts'
import { makeIdentityPem, readIdentity } from '../../lib/cluster/trust/identity.ts'
import { makePsk } from '../../lib/cluster/trust/keyring.ts'
import { PairSecrets } from '../../lib/cluster/trust/pair-secrets.ts'
import type { Benchmark } from './benchmark.ts'

const bodySizeBytes = 300
const rounds = 5

/** The CPU cost of a datagram for its sender, its receiver and a node that is being flooded. */
export const encrypt: Benchmark = {
  name: 'seal',
  title: `Datagrams of ${bodySizeBytes} bytes: seal and open`,
  async run(log, { quick }) {
    const datagramsPerRound = quick ? 100 : 2000
    const identity = readIdentity(makeIdentityPem())
    const stranger = readIdentity(makeIdentityPem())
    const self = readIdentity(makeIdentityPem())
    const keyring = [makePsk(randomBytes(32))] as const
    const sealerOf = ({ publicKey, privateKey }: typeof identity) =>
      new DatagramCipher({
        publicKey,
        privateKey,
        keyring: () => keyring,
        bootSalt: randomBytes(16),
        secrets: new PairSecrets(privateKey),
      })
    const opener = new DatagramOpener({
      keyring: () => keyring,
      self: self.peerId,
      secrets: new PairSecrets(self.privateKey),
      isAttested: (peerId) => peerId === identity.peerId,
    })
    const body = randomBytes(bodySizeBytes)
    const datagramCipher = sealerOf(identity)
    const expect = (datagram: Uint8Array, ok: boolean): void => {
      if (opener.open(datagram).ok !== ok) throw new Error('a datagram was wrongly accepted or rejected')
    }
    const fromStranger = sealerOf(stranger).encrypt(body)
    const seen = datagramCipher.encrypt(body)
    expect(seen, true)
    const forged = Buffer.from(datagramCipher.encrypt(body))
    forged.set(randomBytes(16), forged.length - 16)
    forged.writeUInt32BE(2 ** 31, 57)
    const forgedBoot = Buffer.from(forged)
    forgedBoot.set(randomBytes(16), 37)

    const cases: [string, () => void][] = [
      ['paired: seal', () => void datagramCipher.encrypt(body, self.peerId)],
      ['paired: seal and open', () => expect(datagramCipher.encrypt(body, self.peerId), true)],
      ['seal and sign', () => void datagramCipher.encrypt(body)],
      ['seal and sign, open and verify', () => expect(datagramCipher.encrypt(body), true)],
      ['drop: sender is not attested', () => expect(fromStranger, false)],
      ['drop: replayed', () => expect(seen, false)],
      ['drop: not encrypted with the PSK, known boot salt', () => expect(forged, false)],
      ['drop: not encrypted with the PSK, new boot salt', () => expect(forgedBoot, false)],
    ]
    const rows = cases.map(([name, action]) => {
      const microseconds = medianMicroseconds(action, datagramsPerRound)
      log(`${name}: ${microseconds.toFixed(1)} µs`)
      return [name, Number(microseconds.toFixed(1))]
    })
    return {
      columns: ['operation', 'µs per datagram'],
      rows,
      notes: [
        `Median of ${rounds} rounds of ${datagramsPerRound} datagrams after one warm-up round, one thread, wall time.`,
        'AES-256-GCM with cached keys. A datagram that is not paired contains an Ed25519 signature.',
      ],
    }
  },
}

function medianMicroseconds(action: () => void, datagramsPerRound: number): number {
  const figures: number[] = []
  for (let round = 0; round <= rounds; round += 1) {
    const start = performance.now()
    for (let count = 0; count < datagramsPerRound; count += 1) action()
    if (round > 0) figures.push(((performance.now() - start) * 1000) / datagramsPerRound)
  }
  return figures.sort((a, b) => a - b)[Math.floor(rounds / 2)] as number
}
