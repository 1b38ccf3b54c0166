import assert from 'node:assert/strict'
import { createCipheriv, randomBytes, sign } from 'node:crypto'
import { describe, test } from 'node:test'
import type { Keyring } from '../../../lib/base/core/credentials.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { maxDatagramBodySizeBytes, maxDatagramSizeBytes } from '../../../lib/base/core/messaging.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import { DatagramCipher, DatagramOpener } from '../../../lib/cluster/trust/datagram-cipher.ts'
import {
  datagramKey,
  keyIdOf,
  nonceOf,
  signedText,
  writeHeader,
} from '../../../lib/cluster/trust/datagram-format.ts'
import { makeIdentityPem, readIdentity } from '../../../lib/cluster/trust/identity.ts'
import { deriveKey, makePsk } from '../../../lib/cluster/trust/keyring.ts'
import { fc } from '../../support/fast-check.ts'

const identity = readIdentity(makeIdentityPem())
const stranger = readIdentity(makeIdentityPem())
const ring: Keyring = [makePsk(randomBytes(32))]
const body = Buffer.from('ping')

function datagramCipher(
  keyring: Keyring = ring,
  options: { who?: typeof identity; maxCounter?: number } = {},
) {
  const { who = identity, ...rest } = options
  const keys = { publicKey: who.publicKey, privateKey: who.privateKey }
  return new DatagramCipher({ ...keys, keyring: () => keyring, bootSalt: randomBytes(16), ...rest })
}

function opener(keyring: Keyring = ring, attested: readonly PeerId[] = [identity.peerId]) {
  return new DatagramOpener({ keyring: () => keyring, isAttested: (peerId) => attested.includes(peerId) })
}

describe('datagram encryption', () => {
  test('bodies up to the size limit round-trip and identify their sender', () => {
    const [from, to] = [datagramCipher(), opener()]
    for (const size of [0, 1, 300, maxDatagramBodySizeBytes]) {
      const sent = randomBytes(size)
      const datagram = from.encrypt(sent)
      assert.ok(datagram.length <= maxDatagramSizeBytes)
      const opened = to.open(datagram)
      assert.ok(opened.ok)
      assert.equal(opened.from, identity.peerId)
      assert.deepEqual(Buffer.from(opened.body), sent)
    }
  })

  test('the sender rejects an oversized body', () => {
    assert.throws(
      () => datagramCipher().encrypt(new Uint8Array(maxDatagramSizeBytes)),
      (error) => error instanceof StarlingError && error.code === 'FRAME_TOO_LARGE',
    )
  })

  test('neither body nor signature can be read without the PSK, and no two datagrams are alike', () => {
    const from = datagramCipher()
    const [first, second] = [from.encrypt(body), from.encrypt(body)]
    assert.equal(Buffer.from(first).includes(body), false)
    assert.notDeepEqual(Buffer.from(first).subarray(61), Buffer.from(second).subarray(61))
  })

  test('an unattested sender is rejected even with the PSK', () => {
    assert.deepEqual(opener().open(datagramCipher(ring, { who: stranger }).encrypt(body)), {
      ok: false,
      reason: 'unattested',
    })
  })

  test('the PSK is not enough to impersonate an attested PeerId', () => {
    const forger = new DatagramCipher({
      publicKey: identity.publicKey,
      privateKey: stranger.privateKey,
      keyring: () => ring,
      bootSalt: randomBytes(16),
    })
    assert.deepEqual(opener().open(forger.encrypt(body)), { ok: false, reason: 'bad-signature' })
  })

  test('each datagram is accepted once, in any order within the replay window', () => {
    const [from, to] = [datagramCipher(), opener()]
    const sent = Array.from({ length: 40 }, () => from.encrypt(body)).reverse()
    for (const datagram of sent) assert.equal(to.open(datagram).ok, true)
    for (const datagram of sent) assert.deepEqual(to.open(datagram), { ok: false, reason: 'replayed' })
  })

  test('datagrams older than the window count as replays', () => {
    const [from, to] = [datagramCipher(), opener()]
    const old = from.encrypt(body)
    for (let sent = 0; sent < 600; sent += 1) assert.equal(to.open(from.encrypt(body)).ok, true)
    assert.deepEqual(to.open(old), { ok: false, reason: 'replayed' })
  })

  test('a restarted sender is accepted immediately and its earlier datagrams cannot be replayed', () => {
    const to = opener()
    const before = datagramCipher().encrypt(body)
    assert.equal(to.open(before).ok, true)
    for (let boot = 0; boot < 3; boot += 1) assert.equal(to.open(datagramCipher().encrypt(body)).ok, true)
    assert.deepEqual(to.open(before), { ok: false, reason: 'replayed' })
  })

  test('replays from earlier runs do not block the current run of a sender', () => {
    const to = opener()
    const recorded = Array.from({ length: 10 }, () => datagramCipher().encrypt(body))
    const today = datagramCipher()
    assert.equal(to.open(today.encrypt(body)).ok, true)
    for (const datagram of recorded) to.open(datagram)
    assert.equal(to.open(today.encrypt(body)).ok, true)
  })

  test('a node rejects its own reflected datagrams', () => {
    const to = new DatagramOpener({ keyring: () => ring, isAttested: () => true, self: identity.peerId })
    assert.deepEqual(to.open(datagramCipher().encrypt(body)), { ok: false, reason: 'replayed' })
  })

  test('the salt changes before the counter runs out', () => {
    const [from, to] = [datagramCipher(ring, { maxCounter: 3 }), opener()]
    const salts = new Set<string>()
    for (let sent = 0; sent < 9; sent += 1) {
      const datagram = from.encrypt(body)
      salts.add(Buffer.from(datagram.subarray(37, 53)).toString('hex'))
      assert.equal(to.open(datagram).ok, true)
    }
    assert.equal(salts.size, 3)
  })

  test('the first key encrypts, all keys decrypt, and a removed key is rejected', () => {
    const next = makePsk(randomBytes(32))
    let sending: Keyring = ring
    let accepting: Keyring = [...ring, next]
    const keys = { publicKey: identity.publicKey, privateKey: identity.privateKey }
    const from = new DatagramCipher({ ...keys, keyring: () => sending, bootSalt: randomBytes(16) })
    const to = new DatagramOpener({ keyring: () => accepting, isAttested: () => true })
    assert.equal(to.open(from.encrypt(body)).ok, true)
    sending = [next, ...ring]
    assert.equal(to.open(from.encrypt(body)).ok, true)
    accepting = [next]
    assert.equal(to.open(from.encrypt(body)).ok, true)
    sending = ring
    assert.deepEqual(to.open(from.encrypt(body)), { ok: false, reason: 'unknown-key' })
  })

  test('a different PSK with the same ID fails to decrypt', () => {
    const same: Keyring = [{ id: ring[0].id, key: randomBytes(32) }]
    assert.deepEqual(opener(same).open(datagramCipher().encrypt(body)), { ok: false, reason: 'unsealed' })
  })

  test('the wire format matches the documentation', () => {
    const salt = Buffer.alloc(16, 7)
    const keys = { publicKey: identity.publicKey, privateKey: identity.privateKey }
    const datagram = Buffer.from(
      new DatagramCipher({ ...keys, keyring: () => ring, bootSalt: salt }).encrypt(body),
    )
    const header = Buffer.concat([
      Buffer.from([1]),
      Buffer.from(ring[0].id, 'hex'),
      identity.publicKey,
      salt,
      Buffer.alloc(8),
    ])
    assert.deepEqual(datagram.subarray(0, 61), header)
    const key = deriveKey(ring[0], 'datagram', { salt, context: identity.publicKey, sizeBytes: 32 })
    const cipher = createCipheriv('aes-256-gcm', key, Buffer.alloc(12))
    const zeros = cipher.update(Buffer.alloc(64 + body.length))
    const plain = datagram.subarray(61, -16).map((byte, index) => byte ^ (zeros[index] as number))
    assert.deepEqual(Buffer.from(plain.subarray(64)), body)
  })

  test("a change to any byte is detected and does not alter the receiver's state", () => {
    const [from, to] = [datagramCipher(), opener()]
    const datagram = from.encrypt(randomBytes(100))
    for (let at = 0; at < datagram.length; at += 1) {
      for (const by of [1, 0x80, 0xff]) {
        const changed = Buffer.from(datagram)
        changed[at] = (changed[at] as number) ^ by
        assert.equal(to.open(changed).ok, false)
      }
    }
    assert.equal(to.open(datagram).ok, true)
  })

  test('truncated, oversized and random bytes are dropped with their reason', async () => {
    const [from, to] = [datagramCipher(), opener()]
    const datagram = from.encrypt(randomBytes(50))
    for (let length = 0; length < datagram.length; length += 1) {
      const opened = to.open(datagram.subarray(0, length))
      assert.ok(!opened.ok)
      assert.ok(opened.reason === 'truncated' || opened.reason === 'unsealed')
    }
    assert.deepEqual(to.open(new Uint8Array(1201)), { ok: false, reason: 'oversized' })
    assert.deepEqual(to.open(new Uint8Array(500)), { ok: false, reason: 'version' })
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 1300 }), (random) => {
        assert.equal(to.open(random).ok, false)
        const framed = Buffer.concat([datagram.subarray(0, 53), random])
        assert.equal(to.open(framed).ok, false)
      }),
      { numRuns: 300 },
    )
  })

  test('a counter beyond the safe integer range is rejected even if authentic', () => {
    const to = opener()
    for (const counter of [2 ** 53, 2 ** 60, 2 ** 60 + 4096]) {
      const salt = randomBytes(16)
      const header = writeHeader({ keyId: keyIdOf(ring[0]), publicKey: identity.publicKey, salt, counter })
      const signature = sign(null, signedText(header, body), identity.privateKey)
      const key = datagramKey(ring[0], identity.publicKey, salt)
      const cipher = createCipheriv('aes-256-gcm', key, nonceOf(header)).setAAD(header)
      const sealed = Buffer.concat([cipher.update(signature), cipher.update(body), cipher.final()])
      const datagram = Buffer.concat([header, sealed, cipher.getAuthTag()])
      assert.deepEqual(to.open(datagram), { ok: false, reason: 'replayed' })
    }
  })

  test('unauthenticated senders cannot evict the state of members', () => {
    const to = new DatagramOpener({ keyring: () => ring, isAttested: () => true, maxSenders: 2 })
    const datagram = datagramCipher().encrypt(body)
    assert.equal(to.open(datagram).ok, true)
    for (let sent = 0; sent < 50; sent += 1) {
      const forged = Buffer.from(datagram)
      forged.set(randomBytes(48), 5)
      assert.deepEqual(to.open(forged), { ok: false, reason: 'unsealed' })
    }
    assert.deepEqual(to.open(datagram), { ok: false, reason: 'replayed' })
  })
})
