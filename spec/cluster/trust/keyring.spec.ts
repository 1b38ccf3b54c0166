import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, test } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { deriveKey, formatKeyring, makePsk, parseKeyring } from '../../../lib/cluster/trust/keyring.ts'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { fc } from '../../support/fast-check.ts'

const hex = randomBytes(32).toString('hex')

function messageOf(text: string): string {
  try {
    parseKeyring(text, '/etc/psk')
  } catch (error) {
    assert.ok(error instanceof StarlingError, String(error))
    assert.equal(error.code, 'TRUST_FILE_INVALID')
    return error.format()
  }
  assert.fail('the text was accepted')
}

describe('keyring', () => {
  test('hexadecimal digits and base64 are read, with comments, blank lines and any line ends', () => {
    const second = randomBytes(48)
    const third = randomBytes(33)
    const text = `\uFEFF# ours\r\n${hex.toUpperCase()}  # new\r\n\r\n${second.toString('base64')}\n${third.toString('base64url')}`
    const keyring = parseKeyring(text, 'psk')
    assert.deepEqual(
      keyring.map((psk) => Buffer.from(psk.key)),
      [Buffer.from(hex, 'hex'), second, third],
    )
  })

  test('the id is the start of the hash of the key', () => {
    const keyring = parseKeyring(`${hex}\n${randomBytes(32).toString('hex')}\n`, 'psk')
    assert.match(keyring[1]?.id ?? '', /^[0-9a-f]{8}$/)
  })

  test('a keyring round-trips through its file format', async () => {
    const keys = fc.uniqueArray(fc.uint8Array({ minLength: 32, maxLength: 64 }), {
      minLength: 1,
      maxLength: 5,
      selector: (key) => makePsk(key).id,
    })
    await fc.assert(
      fc.property(keys, (list) => {
        const [first, ...rest] = list.map((key) => makePsk(key))
        assert.ok(first !== undefined)
        assert.deepEqual(parseKeyring(formatKeyring([first, ...rest]), 'psk'), [first, ...rest])
      }),
    )
  })

  test('a PSK under 32 bytes is refused with its line', () => {
    const expected =
      '/etc/psk:2: the PSK has 31 bytes, but at least 32 are required; generate a key with: openssl rand -hex 32'
    assert.equal(messageOf(`# short\n${'ab'.repeat(31)}`), expected)
    assert.match(messageOf('ab'.repeat(24)), /24 bytes/)
    assert.match(messageOf(randomBytes(31).toString('base64')), /31 bytes/)
    assert.throws(() => parseKeyring('secret', '/etc/psk'), { reason: 'key-too-short' })
    assert.throws(() => makePsk(new Uint8Array(31)), { code: 'TRUST_FILE_INVALID' })
  })

  test('each kind of invalid input has its own reason, and the error never includes the key', () => {
    const texts: [string, ExpectedError][] = [
      ['', { reason: 'no-key' }],
      ['# only a comment\n', { reason: 'no-key' }],
      [`${hex}a`, { reason: 'invalid-key', line: 1 }],
      [`${hex}!`, { reason: 'syntax', line: 1 }],
      ['key with spaces in it', { reason: 'syntax', line: 1 }],
      [`${hex}\n${hex}`, { reason: 'duplicate', line: 2 }],
      ['ab'.repeat(300), { reason: 'too-large', values: ['256'] }],
      [
        Array.from({ length: 17 }, () => randomBytes(32).toString('hex')).join('\n'),
        { reason: 'too-many', line: 17 },
      ],
    ]
    for (const [text, expected] of texts) {
      assert.throws(() => parseKeyring(text, '/etc/psk'), errorWith(expected))
      assert.equal(messageOf(text).includes(hex.slice(0, 16)), false)
    }
  })

  test('random text either parses or throws TRUST_FILE_INVALID', async () => {
    await fc.assert(
      fc.property(fc.string({ unit: 'binary', maxLength: 200 }), (text) => {
        try {
          parseKeyring(text, 'psk')
        } catch (error) {
          assert.ok(error instanceof StarlingError)
        }
      }),
    )
  })

  test('purpose, salt, context and key all separate derived keys', () => {
    const [psk, other] = [makePsk(randomBytes(32)), makePsk(randomBytes(32))]
    const [salt, context] = [Uint8Array.of(1), Uint8Array.of(2)]
    const derived = [
      deriveKey(psk, 'datagram', { salt, context, sizeBytes: 32 }),
      deriveKey(psk, 'p2p-channel', { salt, context, sizeBytes: 32 }),
      deriveKey(psk, 'datagram', { salt: context, context, sizeBytes: 32 }),
      deriveKey(psk, 'datagram', { salt, context: salt, sizeBytes: 32 }),
      deriveKey(other, 'datagram', { salt, context, sizeBytes: 32 }),
    ].map((key) => key.toString('hex'))
    assert.equal(new Set(derived).size, derived.length)
  })
})
