import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { describe, test } from 'node:test'
import { makePsk } from '../../../lib/cluster/trust/keyring.ts'
import {
  deriveChannelKey,
  makeDialerPreamble,
  makeListenerPreamble,
  preambleSizeBytes,
  readDialerPreamble,
  readListenerPreamble,
} from '../../../lib/cluster/trust/psk-handshake.ts'
import { fc } from '../../support/fast-check.ts'

const [first, second, foreign] = [32, 40, 32].map((size) => makePsk(randomBytes(size))) as [
  ReturnType<typeof makePsk>,
  ReturnType<typeof makePsk>,
  ReturnType<typeof makePsk>,
]
const dialerSalt = randomBytes(16)
const listenerSalt = randomBytes(16)

describe('stream preamble', () => {
  test("a listener with two keys selects the dialer's key, and the dialer verifies the response", () => {
    for (const psk of [first, second]) {
      const hello = makeDialerPreamble(psk, dialerSalt)
      assert.equal(hello.length, preambleSizeBytes)
      const read = readDialerPreamble([first, second], hello)
      assert.equal(read?.psk, psk)
      assert.deepEqual(Buffer.from(read?.salt ?? []), dialerSalt)
      const answer = makeListenerPreamble(psk, dialerSalt, listenerSalt)
      assert.equal(answer.length, preambleSizeBytes)
      const salt = readListenerPreamble(psk, dialerSalt, answer)
      assert.deepEqual(Buffer.from(salt ?? []), listenerSalt)
    }
  })

  test('either side detects an unknown PSK', () => {
    assert.equal(readDialerPreamble([first, second], makeDialerPreamble(foreign, dialerSalt)), undefined)
    const answer = makeListenerPreamble(foreign, dialerSalt, listenerSalt)
    assert.equal(readListenerPreamble(first, dialerSalt, answer), undefined)
  })

  test('replayed responses and reflected preambles are rejected', () => {
    const answer = makeListenerPreamble(first, randomBytes(16), listenerSalt)
    assert.equal(readListenerPreamble(first, dialerSalt, answer), undefined)
    const hello = makeDialerPreamble(first, dialerSalt)
    assert.equal(readListenerPreamble(first, dialerSalt, hello), undefined)
  })

  test('any changed byte, another size and random bytes are refused', async () => {
    const hello = makeDialerPreamble(first, dialerSalt)
    const answer = makeListenerPreamble(first, dialerSalt, listenerSalt)
    for (let at = 0; at < preambleSizeBytes; at += 1) {
      for (const bytes of [hello, answer]) {
        const changed = Buffer.from(bytes)
        changed[at] = (changed[at] as number) ^ 1
        assert.equal(readDialerPreamble([first], changed), undefined)
        assert.equal(readListenerPreamble(first, dialerSalt, changed), undefined)
      }
    }
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 70 }), (random) => {
        assert.equal(readDialerPreamble([first, second], random), undefined)
        assert.equal(readListenerPreamble(first, dialerSalt, Uint8Array.of(1, ...random)), undefined)
      }),
    )
  })

  test('each combination of salts and PSK derives a different channel key', () => {
    const keys = [
      deriveChannelKey(first, dialerSalt, listenerSalt),
      deriveChannelKey(second, dialerSalt, listenerSalt),
      deriveChannelKey(first, listenerSalt, dialerSalt),
      deriveChannelKey(first, dialerSalt, randomBytes(16)),
    ]
    for (const key of keys) assert.equal(key.length, 32)
    assert.equal(new Set(keys.map((key) => Buffer.from(key).toString('hex'))).size, keys.length)
    assert.deepEqual(deriveChannelKey(first, dialerSalt, listenerSalt), keys[0])
  })

  test('a salt of the wrong size throws', () => {
    assert.throws(() => makeDialerPreamble(first, new Uint8Array(15)), RangeError)
  })
})
