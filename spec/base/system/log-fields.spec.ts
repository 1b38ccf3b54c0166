import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { safeLogFields } from '../../../lib/base/system/log-fields.ts'

describe('the fields of a log line', () => {
  it('redact secrets by field name in nested objects', () => {
    const fields = {
      psk: 'x',
      a: { password: 'x', headers: [{ Authorization: 'x' }] },
      clientKeyPem: 'x',
      token: 1,
    }
    const text = JSON.stringify(safeLogFields(fields))
    assert(!text.includes('"x"'), text)
    assert.equal(text.match(/\[hidden\]/g)?.length, 5)
  })

  it('redact private keys by pattern', () => {
    const pem = '-----BEGIN EC PRIVATE KEY-----\nabc\n-----END EC PRIVATE KEY-----'
    assert.deepEqual(safeLogFields({ note: `x ${pem}` }), { note: 'x [hidden]' })
  })

  it('reduce errors to their message and buffers to their length', () => {
    const error = new StarlingError('PORT_IN_USE', 'taken', { hint: 'move' })
    assert.deepEqual(
      safeLogFields({
        error,
        cause: new Error('boom'),
        bytes: new Uint8Array(5),
        n: 1n,
        peer: 'a',
        key: 'k',
        no: null,
      }),
      {
        error: { code: 'PORT_IN_USE', message: 'taken; move' },
        cause: { message: 'boom' },
        bytes: '[5 bytes]',
        n: '1',
        peer: 'a',
        key: 'k',
        no: null,
      },
    )
  })

  it('have a depth limit that handles circular references', () => {
    const circle: Record<string, unknown> = {}
    circle.circle = circle
    assert.match(JSON.stringify(safeLogFields(circle)), /\[…\]/)
  })
})
