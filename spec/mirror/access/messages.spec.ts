import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { FieldWriter } from '../../../lib/base/core/wire.ts'
import { decodeQuery, decodeReport, encodeReport } from '../../../lib/mirror/access/messages.ts'
import { fc } from '../../support/fast-check.ts'
import { layerOf, startWorld } from './access-world.ts'

describe('evidence messages', () => {
  it('reads the messages of version 0.1', () => {
    const query = decodeQuery(new FieldWriter().string(1, 'a.io').finishVersioned())
    assert.deepEqual([query.registry, query.repository, query.digest], ['a.io', '', undefined])
    const report = decodeReport(new FieldWriter().bool(1, true).finishVersioned())
    assert.deepEqual([report.wasReached, report.importProof, report.verdict], [true, undefined, undefined])
  })

  it('takes neither the verdict nor the import that versions 0.2 to 0.4 report for certain', () => {
    for (const isVerified of [false, true]) {
      const writer = new FieldWriter()
        .bool(2, true)
        .bool(3, true)
        .bool(4, true)
        .uint(5, 7)
        .bool(6, isVerified)
      const { verdict, importProof } = decodeReport(writer.finishVersioned())
      assert.deepEqual(verdict, { isPublic: true, isVerified: false, ageMs: 7, source: undefined })
      assert.equal(importProof, 'presumed')
    }
  })

  it('responds to those versions within their size limit', async () => {
    await using world = await startWorld(200)
    const { images, isOpen } = await world.start({ holds: ['app:1'] })
    await isOpen()
    const frame = new FieldWriter()
      .string(1, 'a.io')
      .string(2, 'app')
      .string(3, layerOf('1'))
      .finishVersioned()
    const report = await images.report(decodeQuery(frame))
    assert.ok(report.verdict?.isPublic && encodeReport(report).length <= 64)
  })

  it('decodes arbitrary bytes or rejects them with a coded error', () => {
    const header = new FieldWriter().finishVersioned()
    const property = fc.property(fc.uint8Array({ max: 48 }), fc.boolean(), (bytes, isQuery) => {
      const decode = isQuery ? decodeQuery : decodeReport
      try {
        decode(Buffer.concat([header, bytes]))
      } catch (error) {
        assert.ok(error instanceof StarlingError)
      }
    })
    fc.assert(property, { seed: 1, numRuns: 1_000 })
  })
})
