import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { FieldWriter } from '../../../lib/base/core/wire.ts'
import { decodeQuery, decodeReport } from '../../../lib/mirror/access/messages.ts'
import { fc } from '../../support/fast-check.ts'

describe('evidence messages', () => {
  it('decodes arbitrary bytes or rejects them with a coded error', async () => {
    const header = new FieldWriter().finishVersioned()
    const property = fc.property(fc.uint8Array({ max: 48 }), fc.boolean(), (bytes, isQuery) => {
      const decode = isQuery ? decodeQuery : decodeReport
      try {
        decode(Buffer.concat([header, bytes]))
      } catch (error) {
        assert.ok(error instanceof StarlingError)
      }
    })
    await fc.assert(property, { seed: 1, numRuns: 1_000 })
  })
})
