import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'

const options = { hostname: 'host-1' }

describe('alternative forms of a configuration file', () => {
  it('accepts UTF-16 with a byte order mark', () => {
    const wrong = Buffer.from('\ufeffnode: {name: häns}\n', 'utf16le')
    assert.throws(
      () => parseConfig(wrong, 'c.yaml', options),
      (error) => error instanceof StarlingError && error.format().includes('not "häns"'),
    )
    const good = Buffer.from('\ufeffnode: {name: hans}\r\nlog: {level: debug}\r\n', 'utf16le')
    for (const bytes of [good, Buffer.from(good).swap16()]) {
      assert.equal(parseConfig(bytes, 'c.yaml', options).node.name, 'hans')
    }
  })

  it('accepts merge keys and a trailing ---', () => {
    const text =
      'x-limits: &limits {rate: 1MiB/s, atOnce: 9}\ntransfer:\n  upload: *limits\n  download: {<<: *limits, atOnce: 7}\n---\n'
    const { transfer } = parseConfig(text, 'c.yaml', options)
    assert.deepEqual([transfer?.upload.atOnce, transfer?.download.atOnce], [9, 7])
  })
})
