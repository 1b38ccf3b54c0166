import assert from 'node:assert/strict'
import { mkdir, symlink, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import {
  parseReferenceList,
  readReferenceList,
  rejectEscapingLink,
} from '../../../lib/images/import/reference-list.ts'
import { type ExpectedError, errorWith } from '../../support/errors.ts'
import { runOrFail } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const digest = `sha256:${'ab'.repeat(32)}`

const refused = (expected: ExpectedError) => errorWith({ code: 'REFERENCE_INVALID', ...expected })

describe('a list of references', () => {
  for (const [title, text, names] of [
    ['is empty', '', []],
    ['has comments and empty lines', '# all\n\n  r.test/a:1  \n', ['r.test/a:1']],
    ['comes from Windows', '\ufeffr.test/a:1\r\nr.test/b:2\r\n', ['r.test/a:1', 'r.test/b:2']],
    ['has short names', 'alpine\nme/tool:3', ['docker.io/library/alpine:latest', 'docker.io/me/tool:3']],
    ['names an image twice', 'alpine:3\ndocker.io/library/alpine:3', ['docker.io/library/alpine:3']],
    [
      'was copied from elsewhere',
      '- alpine:3\n* "r.test/a:1",\ndocker://r.test/b:2  # the base\n`r.test/c:3`\n',
      ['docker.io/library/alpine:3', 'r.test/a:1', 'r.test/b:2', 'r.test/c:3'],
    ],
    [
      'was saved by PowerShell',
      Buffer.from('\ufeffr.test/a:1\r\nr.test/b:2\r\n', 'utf16le'),
      ['r.test/a:1', 'r.test/b:2'],
    ],
    ['has digests', `r.test:5000/a@${digest}`, [`r.test:5000/a@${digest}`]],
  ] as const) {
    it(`that ${title} is read`, () => assert.deepEqual(parseReferenceList(text, 'l.txt'), names))
  }

  it('is rejected with the line number of an invalid reference', () => {
    assert.throws(
      () => parseReferenceList('r.test/a:1\nno such thing\n', 'l.txt'),
      refused({ reason: 'syntax', file: 'l.txt', line: 2 }),
    )
    assert.throws(
      () => parseReferenceList(`r.test/a:1\u0000`, 'l.txt'),
      refused({ reason: 'control-character', line: 1, column: 11, values: ['U+0000'] }),
    )
    assert.throws(
      () => parseReferenceList('r.test/a:1\nr.test/\u200bb:1\n', 'l.txt'),
      refused({ reason: 'lookalike', line: 2, values: ['U+200B'] }),
    )
  })

  it('may be a ConfigMap symlink, but not a symlink that leaves its directory', async () => {
    await using folder = await tempFolder('rl')
    const [images, outside] = [join(folder.path, 'images'), join(folder.path, 'other.txt')]
    await mkdir(join(images, '..data'), { recursive: true })
    await writeFile(outside, 'r.test/a:1\n')
    await writeFile(join(images, '..data', 'l.txt'), 'r.test/a:1\n')
    await symlink('..data/l.txt', join(images, 'in.txt'))
    await symlink(outside, join(images, 'out.txt'))
    await symlink(images, join(folder.path, 'linked'))
    await rejectEscapingLink(join(images, 'in.txt'))
    await rejectEscapingLink(join(folder.path, 'linked', 'in.txt'))
    await assert.rejects(rejectEscapingLink(join(images, 'out.txt')), refused({ reason: 'escaping-link' }))
  })

  it('is rejected with a one-line error if it is oversized, binary or missing', async () => {
    const many = Array.from({ length: 10_001 }, (_, index) => `r.test/a:${index}`).join('\n')
    assert.throws(() => parseReferenceList(many, 'l.txt'), refused({ reason: 'too-many', values: ['10000'] }))
    await using folder = await tempFolder('rl')
    const file = join(folder.path, 'l.txt')
    await assert.rejects(readReferenceList(file), refused({ reason: 'missing' }))
    await writeFile(file, Buffer.from('ffd8ffe000104a464946', 'hex'))
    await assert.rejects(readReferenceList(file), refused({ reason: 'not-utf-8', line: 1, column: 1 }))
    await truncate(file, 2 ** 20 + 1)
    await assert.rejects(readReferenceList(file), refused({ reason: 'too-large', values: ['1 MiB'] }))
    await assert.rejects(readReferenceList(folder.path), refused({ reason: 'not-a-file' }))
    const pipe = join(folder.path, 'p.txt')
    await runOrFail('mkfifo', [pipe])
    await assert.rejects(readReferenceList(pipe), refused({ reason: 'not-a-file' }))
  })
})
