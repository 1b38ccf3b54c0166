import assert from 'node:assert/strict'
import { createCipheriv, createHash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { appendFile, readFile, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { ArchiveFile } from '../../../lib/base/archive/archive-file.ts'
import { ArchiveStream } from '../../../lib/base/archive/archive-stream.ts'
import { unpackArchive } from '../../../lib/base/archive/unpack.ts'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { runOrFail } from '../../support/processes.ts'
import { skipWithout } from '../../support/requirements.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const tools: readonly (readonly [ending: string, command: readonly string[]])[] = [
  ['.gz', ['gzip', '-k']],
  ['.zst', ['zstd', '-q']],
  ['.zst', ['pzstd', '-q']],
  ['.bz2', ['bzip2', '-k']],
  ['.lz4', ['lz4', '-q', '-BX', '--content-size']],
  ['.xz', ['xz', '-k']],
  ['.xz', ['xz', '-k', '-0', '-T2', '--block-size=500000']],
  ['.lz4', ['lz4', '-q', '-BD', '-B4']],
]

/** A tar header for format detection, followed by about 1.4 MB of random bytes, text and zeros. */
function content(): Buffer {
  const head = Buffer.alloc(512)
  head.write('ustar', 257)
  const cipher = createCipheriv('aes-128-ctr', Buffer.alloc(16, 7), Buffer.alloc(16))
  const noise = cipher.update(Buffer.alloc(400_000))
  return Buffer.concat([head, noise, Buffer.from('starling '.repeat(40_000)), Buffer.alloc(700_000), noise])
}

async function unpack(path: string, asStream = false): Promise<string> {
  await using file = asStream
    ? new ArchiveStream('input', createReadStream(path, { highWaterMark: 4099 }))
    : await ArchiveFile.open(path)
  const hash = createHash('sha256')
  for await (const piece of unpackArchive(file)) hash.update(piece)
  assert.equal(
    await file.finish(),
    createHash('sha256')
      .update(await readFile(path))
      .digest('hex'),
  )
  return hash.digest('hex')
}

const refused = (expected: ExpectedError) => errorWith({ code: 'ARCHIVE_INVALID', ...expected })

describe('unpacking archives', () => {
  for (const [ending, [program = '', ...flags]] of tools) {
    const title = [program, ...flags].join(' ')
    it(`${title}: decompresses single and concatenated streams`, {
      skip: skipWithout(program),
    }, async () => {
      await using folder = await tempFolder('unpack')
      const plain = join(folder.path, 'a.tar')
      const bytes = content()
      await writeFile(plain, bytes)
      await runOrFail(program, [...flags, plain, ...(program === 'lz4' ? [`${plain}.lz4`] : [])])
      const packed = `${plain}${ending}`
      assert.equal(await unpack(packed), createHash('sha256').update(bytes).digest('hex'))
      await appendFile(packed, await readFile(packed))
      assert.equal(await unpack(packed), createHash('sha256').update(bytes).update(bytes).digest('hex'))
      assert.equal(await unpack(packed, true), await unpack(packed))
    })

    it(`${title}: reports the offset of truncated or corrupt data`, {
      skip: skipWithout(program),
    }, async () => {
      await using folder = await tempFolder('unpack')
      const plain = join(folder.path, 'a.tar')
      await writeFile(plain, content())
      await runOrFail(program, [...flags, plain, ...(program === 'lz4' ? [`${plain}.lz4`] : [])])
      const packed = `${plain}${ending}`
      const whole = await readFile(packed)
      const damaged = Buffer.from(whole)
      damaged[Math.floor(damaged.length / 2)] = (damaged[Math.floor(damaged.length / 2)] ?? 0) ^ 0x55
      await writeFile(packed, damaged)
      await assert.rejects(unpack(packed), refused({ reason: 'corrupt-compression', values: [/byte \d+/] }))
      await writeFile(packed, whole)
      for (const size of [whole.length - 1, Math.floor(whole.length / 2), 20]) {
        await truncate(packed, size)
        await assert.rejects(
          unpack(packed),
          refused({ reason: 'truncated', values: [/byte \d+/] }),
          `${size} bytes`,
        )
      }
    })
  }

  it('rejects a picture regardless of its file extension', async () => {
    await using folder = await tempFolder('unpack')
    const path = join(folder.path, 'a.tar.zst')
    await writeFile(path, Buffer.from('ffd8ffe000104a46494600010100000100010000', 'hex'))
    await assert.rejects(unpack(path), refused({ reason: 'not-an-archive', values: ['zstd'] }))
  })

  it('reports an empty file, a directory and a missing file', async () => {
    await using folder = await tempFolder('unpack')
    const path = join(folder.path, 'a.tar')
    await assert.rejects(unpack(path), refused({ reason: 'missing' }))
    await writeFile(path, '')
    await assert.rejects(unpack(path), refused({ reason: 'empty' }))
    await assert.rejects(unpack(folder.path), refused({ reason: 'not-a-file' }))
  })

  it('rejects a decompression bomb', { skip: skipWithout('zstd') }, async () => {
    await using folder = await tempFolder('unpack')
    const path = join(folder.path, 'a.tar')
    const head = Buffer.alloc(512)
    head.write('ustar', 257)
    await writeFile(path, head)
    await truncate(path, 2 ** 30 + 2 ** 22)
    await runOrFail('zstd', ['-q', '-1', path])
    await assert.rejects(unpack(`${path}.zst`), refused({ reason: 'too-large' }))
  })
})
