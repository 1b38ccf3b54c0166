import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseImportRecord } from '../../../lib/base/core/import-record.ts'
import { fc } from '../../support/fast-check.ts'

it('arbitrary data is not an import record', async () => {
  const property = fc.property(fc.oneof(fc.json(), fc.string()), (text) => {
    assert.equal(parseImportRecord(text), undefined)
  })
  await fc.assert(property, { numRuns: 30 })
})

it('an import record needs no lists of nodes', () => {
  const record = { name: 'a.io/app:1', copies: '2', importedMs: 1, platforms: [], sizeBytes: 1 }
  assert.deepEqual(parseImportRecord(JSON.stringify(record)), record)
})
