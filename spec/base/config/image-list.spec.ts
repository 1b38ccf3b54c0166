import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { it } from 'node:test'
import { parseImageList } from '../../../lib/base/config/image-list.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { parseReferenceList } from '../../../lib/images/import/reference-list.ts'
import { parseManifests } from '../../../lib/images/spread/manifest-files.ts'
import { manifestImages } from '../../../lib/images/spread/manifest-images.ts'
import { errorWith } from '../../support/errors.ts'
import { fc } from '../../support/fast-check.ts'

const scan = (content: string | Buffer) => manifestImages(parseManifests(content, 'list'))

function assertReads(content: string | Buffer, images: readonly string[]): void {
  const found = scan(content)
  assert.deepEqual([found.images.map(({ image }) => image), found.skipped], [images, []], String(content))
  assert.deepEqual(parseReferenceList(content, 'list'), images)
}

it('reads the output of grep, with file names, line numbers and context', () => {
  const input = `spec:
  containers:
  - image: r.test/a:1 # image: r.test/a:0
    args:
    - serve
    env: []
    ports: []
    stdin: true
    tty: true
  - name: b
    # image: r.test/b:0
    image: &main "r.test/b:1"

  initContainers: [{image: r.test/c:1, name: c}, {name: d, image: 'r.test/d:1'}]
---
kind: Pod`
  for (const options of ['-h', '-n', '-H', '-Hn', '-HnbT', '-A2', '-nC2', '-HB1', '-HnC2'])
    assertReads(
      execFileSync('grep', [options, 'image:'], { input }),
      [...'abcd'].map((name) => `r.test/${name}:1`),
    )
})

it('loses no entry, however each is written and the file is saved', async () => {
  const lead = fc.oneof(
    fc.constantFrom('', '\t', '- ', '* '),
    fc
      .tuple(
        fc.constantFrom('', '7:', 'my apps/a.yaml:', 'C:\\image.yml:12:'),
        fc.constantFrom('', '    ', '\t', '  - '),
        fc.constantFrom('image: ', 'Image:   ', '"image": ', 'init_image:\t'),
      )
      .map((parts) => parts.join('')),
  )
  const entry = fc.record({
    lead,
    name: fc.constantFrom(
      'r.test/image:',
      'r.test:5000/a/b:v',
      '[::1]:5000/a:',
      `r.test/a@sha256:${'a'.repeat(63)}`,
    ),
    quote: fc.constantFrom('', '"', "'"),
    tail: fc.constantFrom(
      '',
      ' ',
      ',',
      ' # image: old:1',
      '\n',
      '\n# note: x',
      '\na.yaml:3:  # image: old:1',
    ),
  })
  const files = fc.tuple(
    fc.array(entry, { maxLength: 9 }),
    fc.constantFrom('\n', '\r\n', '\r'),
    fc.constantFrom('utf8', 'utf16le'),
  )
  await fc.assert(
    fc.property(files, ([entries, newline, encoding]) => {
      const lines = entries.map(
        ({ lead, name, quote, tail }, index) => lead + quote + name + index + quote + tail,
      )
      const content = Buffer.from(`\ufeff${lines.join('\n').replaceAll('\n', newline)}`, encoding)
      assertReads(
        content,
        entries.map(({ name }, index) => name + index),
      )
    }),
    { numRuns: 500 },
  )
})

it('reports a field without a usable value', () => {
  for (const value of [
    '',
    '""',
    '{{ .Values.image }}',
    'app:{{ .tag }}',
    '*main',
    '>-',
    'a:1 b:1',
    'a:1, b:1',
    '"a:1" "b:1"',
  ]) {
    const text = `image: r.test/a:1\nimage: ${value}`
    assert.deepEqual(new Set(scan(text).skipped.map(({ source }) => source)), new Set(['list:2']))
    assert.throws(() => parseReferenceList(text, 'list'), errorWith({ code: 'REFERENCE_INVALID', line: 2 }))
  }
})

it('reads an image after arbitrary text, or names a line', async () => {
  const token = fc.constantFrom(...'{}"\',#&\n\t ', '\n--\n', '- ', ': ', 'image:', 'a:1')
  await fc.assert(
    fc.property(fc.array(token, { maxLength: 15 }), fc.constantFrom('', ' image: '), (tokens, lead) => {
      try {
        return parseReferenceList(`${tokens.join('')}\n${lead}r.test/z:1`, 'list').includes('r.test/z:1')
      } catch (error) {
        return error instanceof StarlingError && error.position?.line !== undefined
      }
    }),
    { numRuns: 1000 },
  )
})

it("takes no `#` in grep's file name for a comment", () => {
  assert.deepEqual(
    parseImageList('c#/a.yaml:  image: a/b:1 # new\nc#/a.yaml:# image: a/b:0', 'list', 'USAGE'),
    [{ image: 'a/b:1', line: 1 }],
  )
})

it('reads the output of uniq -c, and takes no other number for an image', () => {
  const images = ['r.test/a:1', '10.0.0.1:5000/b:1']
  for (const lead of ['', '  - image: ', 'a.yaml:7:  image: ']) {
    assertReads(`      1 \n${images.map((image) => `     12 ${lead}${image}\n`).join('')}`, images)
  }
  assert.throws(() => scan('r.test/a:1\nr.test/b:1 3'), errorWith({ code: 'USAGE', line: 2 }))
})
