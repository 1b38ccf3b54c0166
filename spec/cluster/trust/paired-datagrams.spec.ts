import assert from 'node:assert/strict'
import { createDecipheriv, hkdfSync, randomBytes } from 'node:crypto'
import { describe, test } from 'node:test'
import type { Keyring } from '../../../lib/base/core/credentials.ts'
import { maxDatagramBodySizeBytes } from '../../../lib/base/core/messaging.ts'
import { type Member, memberFeatures, readsPairedDatagrams } from '../../../lib/base/core/peer.ts'
import { peerIdFromPublicKey } from '../../../lib/base/core/peer-id.ts'
import { DatagramCipher, DatagramOpener } from '../../../lib/cluster/trust/datagram-cipher.ts'
import { datagramFormats } from '../../../lib/cluster/trust/datagram-format.ts'
import { makeIdentityPem, readIdentity } from '../../../lib/cluster/trust/identity.ts'
import { makePsk } from '../../../lib/cluster/trust/keyring.ts'
import { PairSecrets } from '../../../lib/cluster/trust/pair-secrets.ts'
import { fc } from '../../support/fast-check.ts'

const newIdentity = () => readIdentity(makeIdentityPem())
const [sender, recipient, third] = [newIdentity(), newIdentity(), newIdentity()]
const ring: Keyring = [makePsk(randomBytes(32))]
const body = Buffer.from('ping')
const unsealed = { ok: false, reason: 'unsealed' }

function datagramCipher({ publicKey, privateKey } = sender, options = {}) {
  const secrets = new PairSecrets(privateKey)
  const bootSalt = randomBytes(16)
  return new DatagramCipher({ publicKey, privateKey, secrets, bootSalt, keyring: () => ring, ...options })
}

function opener({ peerId, privateKey } = recipient, options = {}) {
  const secrets = new PairSecrets(privateKey)
  return new DatagramOpener({
    self: peerId,
    secrets,
    keyring: () => ring,
    isAttested: () => true,
    ...options,
  })
}

describe('the secret of two nodes', () => {
  test('is the same on both sides, and different for each pair', () => {
    const own = new PairSecrets(sender.privateKey)
    const seen = new Set<string | undefined>()
    for (let count = 0; count < 50; count++) {
      const peer = newIdentity()
      const secret = own.with(peer.peerId)
      assert.deepEqual(new PairSecrets(peer.privateKey).with(sender.peerId), secret)
      seen.add(secret?.toString('hex'))
    }
    assert.equal(seen.size, 50)
  })

  test('does not exist for a key of low order, whose datagrams are signed instead', () => {
    const minusOne = Buffer.from(`ec${'ff'.repeat(30)}7f`, 'hex')
    for (const publicKey of [Buffer.alloc(32), Buffer.concat([Buffer.of(1), Buffer.alloc(31)]), minusOne]) {
      const peerId = peerIdFromPublicKey(publicKey)
      assert.equal(new PairSecrets(sender.privateKey).with(peerId), undefined)
      assert.equal(datagramCipher().encrypt(body, peerId)[0], datagramFormats.signed)
    }
  })
})

describe('a paired datagram', () => {
  test('names its sender, and is accepted once, also among signed ones', () => {
    const [from, to] = [datagramCipher(), opener()]
    for (const size of [0, 1, 300, maxDatagramBodySizeBytes]) {
      const sent = randomBytes(size)
      for (const datagram of [from.encrypt(sent, recipient.peerId), from.encrypt(sent)]) {
        assert.deepEqual(to.open(datagram), { ok: true, from: sender.peerId, body: sent })
        assert.deepEqual(to.open(datagram), { ok: false, reason: 'replayed' })
      }
    }
  })

  test('has a fixed format', () => {
    const salt = Buffer.alloc(16, 7)
    const datagram = Buffer.from(datagramCipher(sender, { bootSalt: salt }).encrypt(body, recipient.peerId))
    const keyId = Buffer.from(ring[0].id, 'hex')
    const header = Buffer.concat([Buffer.of(2), keyId, sender.publicKey, salt, Buffer.alloc(8)])
    assert.deepEqual(datagram.subarray(0, 61), header)
    const label = Buffer.from(`starling/1/paired-datagram\0${sender.peerId}\0${recipient.peerId}\0`)
    const secret = new PairSecrets(recipient.privateKey).with(sender.peerId) ?? assert.fail()
    const key = Buffer.from(hkdfSync('sha256', ring[0].key, salt, Buffer.concat([label, secret]), 32))
    const decipher = createDecipheriv('aes-256-gcm', key, Buffer.alloc(12))
    decipher.setAAD(header).setAuthTag(datagram.subarray(-16))
    assert.deepEqual(Buffer.concat([decipher.update(datagram.subarray(61, -16)), decipher.final()]), body)
  })

  test('cannot be opened or forged by another member', () => {
    assert.deepEqual(opener(third).open(datagramCipher().encrypt(body, recipient.peerId)), unsealed)
    const forger = datagramCipher({ ...third, publicKey: sender.publicKey })
    assert.deepEqual(opener().open(forger.encrypt(body, recipient.peerId)), unsealed)
  })

  test('cannot be returned to its sender in the name of the recipient', () => {
    const datagram = Buffer.from(datagramCipher().encrypt(body, recipient.peerId))
    datagram.set(recipient.publicKey, 5)
    assert.deepEqual(opener(sender).open(datagram), unsealed)
  })

  test('needs an attested sender and the PSK', () => {
    const datagram = datagramCipher().encrypt(body, recipient.peerId)
    const strict = opener(recipient, { isAttested: () => false })
    assert.deepEqual(strict.open(datagram), { ok: false, reason: 'unattested' })
    const sameId = [{ id: ring[0].id, key: randomBytes(32) }]
    assert.deepEqual(opener(recipient, { keyring: () => sameId }).open(datagram), unsealed)
  })

  test('follows a rotation of the PSK and of the salt', () => {
    const next = makePsk(randomBytes(32))
    let keyring: Keyring = ring
    const from = datagramCipher(sender, { keyring: () => keyring, maxCounter: 3 })
    const to = opener(recipient, { keyring: () => keyring })
    for (keyring of [ring, [next, ...ring], [next]] as const)
      for (let count = 0; count < 4; count++) assert.ok(to.open(from.encrypt(body, recipient.peerId)).ok)
  })

  test("is rejected after any change, which does not alter the recipient's state", async () => {
    const to = opener()
    const datagram = datagramCipher().encrypt(randomBytes(100), recipient.peerId)
    for (let at = 0; at < datagram.length; at++) {
      assert.equal(to.open(datagram.subarray(0, at)).ok, false)
      for (const by of [1, 3, 0x80])
        assert.equal(to.open(datagram.map((byte, index) => (index === at ? byte ^ by : byte))).ok, false)
    }
    const framed = (random: Uint8Array) => Buffer.concat([datagram.subarray(0, 5), random])
    await fc.assert(
      fc.property(fc.uint8Array({ minLength: 72, maxLength: 200 }), (one) => !to.open(framed(one)).ok),
    )
    assert.equal(to.open(datagram).ok, true)
  })

  test('goes only to a live member that has announced the feature', () => {
    const reads = (state: string, features?: number) =>
      readsPairedDatagrams({ state, record: { features } } as Member)
    assert.equal(reads('alive', memberFeatures.pairedDatagrams), true)
    assert.equal(reads('alive', 0), false)
    assert.equal(reads('alive'), false)
    assert.equal(reads('suspect', memberFeatures.pairedDatagrams), false)
    assert.equal(readsPairedDatagrams(undefined), false)
  })
})
