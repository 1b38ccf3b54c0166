import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { decodeText } from '../../../lib/base/system/decode-text.ts'
import { errorWith } from '../../support/errors.ts'
import { fc } from '../../support/fast-check.ts'

const decode = (bytes: Uint8Array) => decodeText(bytes, 'f', 'CONFIG_INVALID')

describe('the text of a file', () => {
  const text = 'zürich: 東京 😀\u0085\r\nline 2\n'

  for (const [name, bytes] of Object.entries({
    'UTF-8': Buffer.from(text),
    'UTF-8 with a byte order mark': Buffer.from(`\ufeff${text}`),
    'UTF-16LE with a byte order mark': Buffer.from(`\ufeff${text}`, 'utf16le'),
    'UTF-16BE with a byte order mark': Buffer.from(`\ufeff${text}`, 'utf16le').swap16(),
  })) {
    it(`is the same in ${name}`, () => assert.equal(decode(bytes), text))
  }

  for (const [name, bytes, expected] of [
    [
      'Latin-1',
      Buffer.from('a\ncaf\xe9', 'latin1'),
      { reason: 'not-utf-8', line: 2, column: 4, values: ['save it as UTF-8'] },
    ],
    [
      'UTF-16LE without a byte order mark',
      Buffer.from('mirrors', 'utf16le'),
      { reason: 'control-character', line: 1, column: 2, values: ['UTF-8'] },
    ],
    [
      'UTF-16BE without a byte order mark',
      Buffer.from('mirrors:', 'utf16le').swap16(),
      { reason: 'control-character', line: 1, column: 1, values: ['UTF-8'] },
    ],
    [
      'a truncated character',
      Buffer.from('\ufeffab', 'utf16le').subarray(0, 5),
      { reason: 'not-utf-8', line: 1, column: 2 },
    ],
    [
      'an escape sequence',
      Buffer.from('a\n \x1b[31m'),
      { reason: 'control-character', line: 2, column: 2, values: ['U+001B'] },
    ],
  ] as const) {
    it(`is refused with its cause: ${name}`, () => {
      assert.throws(() => decode(bytes), errorWith({ code: 'CONFIG_INVALID', file: 'f', ...expected }))
    })
  }

  it('may contain the replacement character, as K3s allows', () =>
    assert.equal(decode(Buffer.from('# \ufffd\n')), '# \ufffd\n'))

  it('decodes or fails with a single error for arbitrary bytes', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 40 }), (bytes) => {
        try {
          assert.equal(typeof decode(bytes), 'string')
        } catch (error) {
          assert(error instanceof StarlingError, String(error))
        }
      }),
    )
  })
})
