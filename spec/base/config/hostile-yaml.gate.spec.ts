import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { hostsWarnings } from '../../../lib/adapters/hosts-toml/registries-limits.ts'
import { desiredHosts } from '../../../lib/adapters/hosts-toml/registry-hosts.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { threadCpuMs } from '../../support/cpu-time.ts'
import { assertError, type ExpectedError } from '../../support/errors.ts'

const readers = {
  'registries.yaml': (content: string | Uint8Array) => void parseRegistries(content, 'f.yaml'),
  'config.yaml': (content: string | Uint8Array) => void parseConfig(content, 'f.yaml', { hostname: 'h' }),
}

/** Nine anchors, each ten times as large as the previous one. */
const bomb = (key: string) =>
  `${key}:\n  a: &a0 [x, x, x, x, x, x, x, x, x, x]\n${Array.from(
    { length: 8 },
    (_, index) => `  b${index}: &a${index + 1} [${`*a${index}, `.repeat(10)}]\n`,
  ).join('')}`

const bytes = (text: string, encoding: BufferEncoding = 'utf8') => Buffer.from(text, encoding)

/** File content, and its single error. */
const bad: Readonly<Record<string, readonly [content: string | Uint8Array, expected: ExpectedError]>> = {
  'an alias bomb': [bomb('mirrors'), { reason: 'too-many', values: [/^f\.yaml:\d+:\d+: /] }],
  'a recursive anchor': ['mirrors: &m\n  a.io: *m\n', { values: [/^f\.yaml:\d+:\d+: /] }],
  'an undefined alias': ['mirrors: *nothing\n', { reason: 'missing', line: 1, column: 10 }],
  'a recursive merge key': [
    'mirrors: &m\n  <<: [*m, *m, *m]\n',
    { reason: 'too-many', values: [/^f\.yaml:\d+:\d+: /] },
  ],
  'a tab as indentation': ['mirrors:\n\ta.io:\n', { reason: 'syntax', line: 2, values: ['tab'] }],
  'a NUL': ['mirrors:\n  a\0.io:\n', { reason: 'control-character', line: 2, column: 4, values: ['U+0000'] }],
  'a NUL at the end, as after a crash of the machine': [
    'mirrors:\n  a.io:\n\0\0\0\0',
    { reason: 'control-character', line: 3, column: 1, values: ['U+0000'] },
  ],
  'UTF-16 without a BOM': [bytes('mirrors:\n', 'utf16le'), { line: 1, column: 2, values: ['UTF-8'] }],
  'truncated UTF-16': [
    bytes('\ufeffmirrors:\n', 'utf16le').subarray(0, -1),
    { reason: 'not-utf-8', line: 1, column: 9 },
  ],
  'Latin-1': [bytes('mirrors: # \xe9\n', 'latin1'), { reason: 'not-utf-8', line: 1, column: 12 }],
  'a truncated list': ['mirrors:\n  a.io:\n    endpoint: ["https://e"', { reason: 'unclosed', line: 3 }],
  'a truncated string': ['mirrors:\n  a.io:\n    endpoint: ["https://', { reason: 'unclosed', line: 3 }],
  'a tag': ['mirrors: !!js/function "x"\n', { line: 1, values: ['tags'] }],
  'deep nesting': [`mirrors: ${'['.repeat(50_000)}`, {}],
  'a file over 1 MiB': ['#'.repeat(2 ** 20 + 1), { reason: 'too-large', values: ['1 MiB'] }],
  'a Markdown code fence': ['```yaml\nmirrors:\n```\n', { reason: 'code-fence', line: 1, column: 1 }],
  'a tilde code fence': ['~~~\nmirrors:\n~~~\n', { reason: 'code-fence', line: 1, column: 1 }],
  'a Git merge conflict': [
    'mirrors:\n<<<<<<< HEAD\n  a.io:\n=======\n  b.io:\n>>>>>>> x\n',
    { reason: 'merge-conflict', line: 2, column: 1 },
  ],
  'a no-break space as indentation': [
    'mirrors:\n\u00a0\u00a0a.io: {}\n',
    { reason: 'lookalike', line: 2, column: 1, values: ['U+00A0', /ASCII space/] },
  ],
  'a no-break space after a key': [
    'mirrors: # Spiegel\u00a0: alle\n  a.io:\u00a0{}\n',
    { reason: 'lookalike', line: 2, column: 8, values: ['U+00A0'] },
  ],
  'a zero-width space in the name of a section': [
    'mirrors\u200b:\n  a.io: {}\n',
    { reason: 'lookalike', line: 1, column: 8, values: ['U+200B'] },
  ],
  'a full-width colon': [
    'mirrors\uff1a\n  a.io: {}\n',
    { reason: 'lookalike', line: 1, column: 8, values: ['U+FF1A'] },
  ],
  'a JPEG file': [Buffer.from([0xff, 0xd8, 0xff, 0xe0, 0, 16, 74, 70, 73, 70, 0]), { line: 1, column: 1 }],
}

describe('malformed and hostile YAML', () => {
  for (const [name, read] of Object.entries(readers)) {
    for (const [what, [content, expected]] of Object.entries(bad)) {
      it(`${name}: ${what} is rejected quickly, in one line with its position`, () => {
        const startedMs = threadCpuMs()
        assert.throws(
          () => read(content),
          (error) => {
            assert.ok(error instanceof StarlingError, String(error))
            assertError(error, { file: 'f.yaml', ...expected })
            assert.ok(error.format().length < 600)
            return true
          },
        )
        assert.ok(threadCpuMs() - startedMs < 5000)
      })
    }
  }

  it('accepts Windows line endings and a byte order mark', () => {
    const text = '\ufeffmirrors:\r\n  docker.io:\r\n    endpoint:\r\n      - "https://e"\r\n'
    for (const content of [text, bytes(text)]) {
      const { entries, warnings } = parseRegistries(content, 'f.yaml')
      assert.deepEqual(
        entries[0]?.endpoints.map(({ url }) => url),
        ['https://e/v2'],
      )
      assert.deepEqual(warnings, [])
    }
    assert.equal(parseConfig('\ufeffshareLatest: true\r\n', 'f.yaml', { hostname: 'h' }).shareLatest, true)
  })

  it('accepts CR line endings, and byte order marks in concatenated files', () => {
    const text = '\ufeffmirrors:\r  a.io: {}\n\ufeffconfigs: {}\r'
    assert.deepEqual(parseRegistries(bytes(text), 'f.yaml').mirrors.names, ['a.io'])
    assert.deepEqual(parseRegistries(bytes(text), 'f.yaml').warnings, [])
  })

  it('parses 250,000 empty documents quickly', () => {
    const startedMs = threadCpuMs()
    assert.deepEqual(parseRegistries('---\n'.repeat(250_000), 'f.yaml').entries, [])
    assert.ok(threadCpuMs() - startedMs < 2000)
  })

  it('parses 30,000 registries quickly', () => {
    const startedMs = threadCpuMs()
    const text = `mirrors:\n${Array.from({ length: 30_000 }, (_, index) => `  r${index}.test: {}\n`).join('')}`
    assert.equal(parseRegistries(text, 'f.yaml').mirrors.names.length, 30_000)
    assert.ok(threadCpuMs() - startedMs < 10_000)
  })
})

describe('invalid and hostile regular expressions', () => {
  const rewrites: readonly (readonly [pattern: string, problem: string])[] = [
    ['(', 'it is not a valid regular expression'],
    ['[z-a]', 'it is not a valid regular expression'],
    ['a{2,1}', 'it is not a valid regular expression'],
    ['(?<=x)a', 'look-around is not supported'],
    ['(a)\\1', 'back-references are not supported'],
    ['x{1001}', 'it repeats more than 1000 times'],
  ]
  for (const [pattern, problem] of rewrites) {
    it(`skips the rewrite ${pattern} with a warning, and keeps the others`, () => {
      const text = `mirrors:\n  a.io:\n    endpoint: [e]\n    rewrite:\n      '${pattern}': x\n      '^ok/(.*)$': y/$1\n`
      const plan = parseRegistries(text, 'f.yaml')
      assert.deepEqual(
        plan.warnings.map((warning) => warning.format().split(';')[0]),
        [`f.yaml:5:7: the rewrite ${JSON.stringify(pattern)} is ignored: ${problem}`],
      )
      assert.deepEqual(
        plan.entries[0]?.rewrites.map((rewrite) => rewrite.pattern),
        ['^ok/(.*)$'],
      )
    })
  }

  it('writes a catastrophically backtracking rewrite without evaluating it', () => {
    const patterns = [
      '(a+)+$',
      '(a|aa)+$',
      '(.*a){20}',
      '((a*)*)*$',
      `${'(a?)'.repeat(200)}${'a'.repeat(200)}`,
    ]
    const name = `${'a'.repeat(200)}!`
    const startedMs = threadCpuMs()
    for (const pattern of patterns) {
      const text = `mirrors:\n  a.io:\n    endpoint: ["e/${'a'.repeat(100)}"]\n    rewrite: {${JSON.stringify(pattern)}: ${JSON.stringify(name)}}\n`
      const plan = parseRegistries(text, 'f.yaml')
      const options = { mirror: undefined, disableDefaultEndpoint: false }
      assert.deepEqual(desiredHosts(plan, options)[0]?.hosts[0]?.rewrites, { [pattern]: name })
      assert.match(
        hostsWarnings(plan, options)[0]?.format() ?? '',
        /^f\.yaml:4:\d+: the rewrite .* works only with/,
      )
    }
    assert.ok(threadCpuMs() - startedMs < 2000)
  })

  for (const pattern of ['((ab){99}){99}', '(?=a)b', '(a)\\1', '(']) {
    it(`excludeReferences rejects ${pattern} with its position`, () => {
      const text = `shareLatest: true\nexcludeReferences: [":ok$", ${JSON.stringify(pattern)}]\n`
      assert.throws(
        () => parseConfig(text, 'f.yaml', { hostname: 'h' }),
        (error) => error instanceof StarlingError && /^f\.yaml:2:29: [^\n]*$/.test(error.format()),
      )
    })
  }
})
