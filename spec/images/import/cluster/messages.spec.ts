import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { it } from 'node:test'
import { parseImportRecord } from '../../../../lib/base/core/import-record.ts'
import { formatMessage, StepInput } from '../../../../lib/images/import/cluster/messages.ts'
import { fc } from '../../../support/fast-check.ts'

const read = (text: string) => StepInput.read(Readable.from([Buffer.from(text)]))

it("a step receives any text unchanged, and rejects the plugin's input if it is truncated", async () => {
  const property = fc.property(fc.string({ unit: 'binary' }), fc.nat(), async (image, cut) => {
    const message = { image: `${image}\nend\n`, digests: [] }
    const text = `node-1 ${formatMessage('removal', message)}end\n`
    assert.deepEqual((await read(text)).from('removal'), [['node-1', message]])
    await assert.rejects(read(text.slice(0, cut % text.length)), { code: 'WIRE_MALFORMED' })
  })
  await fc.assert(property, { numRuns: 30 })
})

it('arbitrary data is neither a message nor an import record', async () => {
  const property = fc.property(fc.oneof(fc.json(), fc.string()), (text) => {
    assert.throws(() => new StepInput(`node-1 build ${text}`).all('build'), { code: 'WIRE_MALFORMED' })
    assert.equal(parseImportRecord(text), undefined)
  })
  await fc.assert(property, { numRuns: 30 })
})

it('an import record needs no lists of nodes', () => {
  const record = { name: 'a.io/app:1', copies: '2', importedMs: 1, platforms: [], sizeBytes: 1 }
  assert.deepEqual(parseImportRecord(JSON.stringify(record)), record)
})
