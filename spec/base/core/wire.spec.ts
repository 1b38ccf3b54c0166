import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import protobuf from 'protobufjs/minimal.js'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { FieldWriter, readFields, readVersioned } from '../../../lib/base/core/wire.ts'
import { fc } from '../../support/fast-check.ts'

const isMalformed = (error: unknown) => error instanceof StarlingError && error.code === 'WIRE_MALFORMED'

describe('wire encoding', () => {
  it('round-trips any value', async () => {
    await fc.assert(
      fc.property(fc.maxSafeNat(), fc.uint8Array({ maxLength: 50 }), fc.string(), (number, bytes, text) => {
        const encoded = new FieldWriter().uint(1, number).bytes(2, bytes).string(3, text).finishVersioned()
        const seen: unknown[] = []
        readVersioned(encoded, (field) => {
          if (field.number === 1) seen.push(field.uint())
          if (field.number === 2) seen.push(Uint8Array.from(field.bytes()))
          if (field.number === 3) seen.push(field.string(1000))
        })
        assert.deepEqual(seen, [number, bytes, text])
      }),
    )
  })

  it('matches the output of protobufjs at any length and depth', async () => {
    type Tree = { number: number; bytes: Uint8Array; text: string; nested: readonly Tree[] }
    const { tree } = fc.letrec<{ tree: Tree }>((tie) => ({
      tree: fc.record({
        number: fc.maxSafeNat(),
        bytes: fc
          .oneof(fc.nat(200), fc.nat(5000))
          .map((sizeBytes) => new Uint8Array(sizeBytes).fill(sizeBytes)),
        text: fc.string({ unit: 'binary', maxLength: 200 }),
        nested: fc.oneof({ maxDepth: 3 }, fc.constant([]), fc.array(tie('tree'), { maxLength: 3 })),
      }),
    }))
    const write = (writer: FieldWriter, { number, bytes, text, nested }: Tree): FieldWriter =>
      writer.uint(1, number).bytes(2, bytes).string(300, text).messages(4, nested, write)
    const expect = (writer: protobuf.Writer, { number, bytes, text, nested }: Tree): protobuf.Writer => {
      writer.uint32(8).uint64(number).uint32(18).bytes(bytes).uint32(2402).string(text)
      for (const one of nested) expect(writer.uint32(34).fork(), one).ldelim()
      return writer
    }
    await fc.assert(
      fc.property(tree, (value) => {
        const expected = Buffer.from(expect(protobuf.Writer.create(), value).finish())
        assert.ok(expected.equals(write(new FieldWriter(), value).finish()))
        const versioned = write(new FieldWriter(), value).finishVersioned(7)
        assert.ok(Buffer.concat([Buffer.of(7), expected]).equals(versioned))
      }),
    )
  })

  it('skips fields that the reader does not know', () => {
    const nested = (writer: FieldWriter, value: number) => writer.uint(1, value)
    const encoded = new FieldWriter()
      .messages(99, [1, 2], (writer, value) => void nested(writer, value))
      .uint(98, 5)
      .uint(1, 7)
      .finish()
    const seen: number[] = []
    readFields(encoded, (field) => {
      if (field.number === 1) seen.push(field.uint())
    })
    assert.deepEqual(seen, [7])
  })

  it('refuses another version, a wrong type, a field that is too long and text that is not UTF-8', () => {
    const encoded = new FieldWriter().bytes(1, Uint8Array.of(0xff, 0xfe)).finishVersioned()
    assert.throws(() => readVersioned(encoded, () => undefined, 2), isMalformed)
    assert.throws(() => readVersioned(new Uint8Array(0), () => undefined), isMalformed)
    assert.throws(() => readVersioned(encoded, (field) => field.uint()), isMalformed)
    assert.throws(() => readVersioned(encoded, (field) => field.bytes(1)), isMalformed)
    assert.throws(() => readVersioned(encoded, (field) => field.fixedBytes(3)), isMalformed)
    assert.throws(() => readVersioned(encoded, (field) => field.string()), isMalformed)
  })

  it('decodes arbitrary bytes or rejects them as malformed', async () => {
    await fc.assert(
      fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
        try {
          readFields(bytes, (field) => (field.number % 2 === 0 ? field.uint() : field.bytes(64)))
        } catch (error) {
          assert.ok(isMalformed(error))
        }
      }),
      { numRuns: 2000 },
    )
  })
})
