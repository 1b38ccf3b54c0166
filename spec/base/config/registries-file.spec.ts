import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { StarlingError } from '../../../lib/base/core/errors.ts'
import { assertError } from '../../support/errors.ts'

const parse = (text: string) => parseRegistries(text, 'r.yaml')
const warningsOf = (text: string) => parse(text).warnings.map((warning) => warning.format())

describe('registries.yaml', () => {
  it('mirrors every key under mirrors, even without a value', () => {
    const { mirrors, entries, warnings } = parse(
      'mirrors:\n  registry.example.com:5000:\n  docker.io:\n    endpoint: ["https://m.example.com"]\n    rewrite: {"^(.*)$": "p/$1"}\n',
    )
    assert.deepEqual(mirrors, { names: ['docker.io', 'registry.example.com:5000'], wildcard: false })
    assert.deepEqual(warnings, [])
    const entry = entries[1]
    assert.equal(entry?.registry, 'docker.io')
    assert.deepEqual(
      entry?.endpoints.map(({ url }) => url),
      ['https://m.example.com/v2'],
    )
    assert.deepEqual(entry?.rewrites, [
      { pattern: '^(.*)$', replacement: 'p/$1', place: { line: 5, column: 15 } },
    ])
    assert.deepEqual(entry?.place, { line: 3, column: 3 })
  })

  it('mirrors everything with "*"', () => {
    assert.deepEqual(parse('mirrors:\n  "*":\n  quay.io:\n').mirrors, { names: ['quay.io'], wildcard: true })
  })

  for (const text of ['', '# nothing\n', '{}', 'mirrors:\n', 'mirrors: {}\n', 'configs: {}\n']) {
    it(`mirrors nothing when it is ${JSON.stringify(text)}`, () => {
      const { mirrors, warnings } = parse(text)
      assert.deepEqual({ mirrors, warnings }, { mirrors: { names: [], wildcard: false }, warnings: [] })
    })
  }

  it('normalizes Docker Hub aliases and uppercase names', () => {
    assert.deepEqual(parse('mirrors: {index.docker.io: , Quay.IO: }\n').mirrors.names, [
      'docker.io',
      'quay.io',
    ])
  })

  it('warns about unknown keys and continues', () => {
    const text =
      'mirors: {}\nmirrors:\n  quay.io:\n    endpoints: []\nconfigs:\n  quay.io: {tls: {ca_fil: /x}}\n'
    assert.deepEqual(warningsOf(text), [
      'r.yaml:1:1: unknown key "mirors"; did you mean mirrors?',
      'r.yaml:4:5: unknown key "endpoints" in mirrors."quay.io"; did you mean endpoint?',
      'r.yaml:6:19: an unknown key in configs."quay.io".tls; did you mean ca_file?',
    ])
    assert.deepEqual(parse(text).mirrors.names, ['quay.io'])
  })

  it('skips invalid registry hosts with a warning', () => {
    assert.deepEqual(warningsOf('mirrors:\n  "https://docker.io/v2": {}\n  "a b": {}\n'), [
      'r.yaml:2:3: "https://docker.io/v2" is not a registry host and is ignored; write docker.io, without scheme and path',
      'r.yaml:3:3: "a b" is not a registry host and is ignored; write a host with or without a port, such as registry.example.com:5000',
    ])
    assert.deepEqual(parse('mirrors:\n  "a b": {}\n').mirrors.names, [])
  })

  it('warns of two keys for one registry and keeps the first', () => {
    const { entries, warnings } = parse(
      'mirrors:\n  docker.io: {endpoint: [a]}\n  index.docker.io: {endpoint: [b]}\n',
    )
    assert.deepEqual(
      entries.map((entry) => entry.endpoints.map(({ host }) => host)),
      [['a']],
    )
    assertError(warnings[0], { line: 3, column: 3, values: ['"index.docker.io"', ' docker.io'] })
  })

  for (const host of ['localhost', 'localhost:5000', '127.0.0.1:5000', '"[::1]:5000"']) {
    it(`does not share ${host} and warns`, () => {
      const text = `mirrors:\n  ${host}: {}\n`
      assert.deepEqual(parse(text).mirrors.names, [])
      assertError(parse(text).warnings[0], { line: 2, column: 3, values: [host.replaceAll('"', '')] })
    })
  }

  const bad: readonly (readonly [text: string, ...lines: string[]])[] = [
    [
      'mirrors:\n  *:\n',
      'r.yaml:2:3: * is not quoted; write "*": in quotes, a bare * begins an alias in YAML',
    ],
    ['mirrors:\n  *:\n    endpoint: []\n', 'r.yaml:2:3: * is not quoted;'],
    ['mirrors:\n  docker.io:\n  *: {}\n', 'r.yaml:3:3: * is not quoted;'],
    ['mirrors: {*: {}}\n', 'r.yaml:1:11: * is not quoted;'],
    ['mirrors: [docker.io]\n', 'r.yaml:1:10: mirrors must be a mapping of keys and values'],
    ['- docker.io\n', 'r.yaml:1:1: the file must be a mapping of keys and values'],
  ]
  for (const [text, ...lines] of bad) {
    it(`refuses ${JSON.stringify(text)}`, () => {
      assert.throws(
        () => parse(text),
        (error) => {
          assert(error instanceof StarlingError && error.code === 'REGISTRIES_INVALID', String(error))
          const got = error.format().split('\n')
          assert.equal(got.length, lines.length, got.join('\n'))
          for (const [index, line] of lines.entries())
            assert(got[index]?.startsWith(line), `got ${got[index]}`)
          return true
        },
      )
    })
  }

  for (const text of [
    'configs:\n  a.b: {auth: {password: [hunter2], usrname: hunter2}}\n',
    'configs:\n  a.b: {auth: {password: 1hunter2, hunter2: x}, tls: hunter2}\n',
    'configs:\n  a.b:\n    auth:\n      password: *hunter2\n',
    'configs:\n  a.b:\n    auth:\n      password: !hunter2\n',
    'configs:\n  a.b:\n    auth:\n      password: "hunter2\n',
    'configs:\n  a.b:\n    auth:\n      password: |hunter2\n',
    'configs:\n  password: hunter2\n',
    'configs:\n  hunter2: {}\n  hunter2: {}\n',
    'configs: hunter2\n',
    'configs:\n  hunter2: [x]\n',
    'configs:\n  "a hunter2": {auth: x}\n',
    'configs:\n  "https://me:hunter2@a.b": {auth: x, tls: {ca: x}}\n',
    'configs:\n  hunter2: {auth: {auth: x}, tls: {cert_file: x}}\n',
    'configs:\n  "https://me:hunter2@a.b": {}\n',
    'mirrors:\n  a.b: {endpoint: "https://me:hunter2@a.b"}\n',
    'mirrors:\n  a.b: {endpoint: ["https://me:hunter2/x@a.b", "me:hunter2@a.b:x", "ftp://me:hunter2#@a.b"]}\n',
  ]) {
    it(`never shows the password of ${JSON.stringify(text)}`, () => {
      const said: string[] = []
      try {
        said.push(...warningsOf(text))
      } catch (error) {
        assert(error instanceof StarlingError, String(error))
        said.push(error.format())
      }
      assert(said.length > 0 && !said.join('\n').includes('hunter2'), said.join('\n'))
    })
  }
})

describe('registries.yaml compatibility with K3s', () => {
  const endpointsOf = (text: string) =>
    Object.fromEntries(
      parse(text).entries.map(({ registry, endpoints }) => [registry, endpoints.map(({ host }) => host)]),
    )
  const passwordOf = (written: string) => {
    const { hosts, warnings } = parse(`configs: {a.io: {auth: {username: u, password: ${written}}}}`)
    assert.deepEqual(warnings, [])
    return Buffer.from(hosts['a.io']?.authorization?.slice(6) ?? '', 'base64').toString()
  }

  it('follows single and multiple merge keys, and lets explicit keys override them', () => {
    const text = `x-cache: &cache
  endpoint: [one]
  rewrite: {a: b}
x-other: &other {endpoint: [two]}
mirrors:
  a.io: *cache
  b.io: {<<: *cache, rewrite: {c: d}}
  c.io: {endpoint: [own], <<: *cache}
  d.io: {<<: [*other, *cache]}
  e.io:
    <<: *cache
    <<: *other
`
    const { entries, warnings } = parse(text)
    assert.deepEqual(warnings, [])
    assert.deepEqual(endpointsOf(text), {
      'a.io': ['one'],
      'b.io': ['one'],
      'c.io': ['own'],
      'd.io': ['two'],
      'e.io': ['one'],
    })
    assert.deepEqual(
      entries.map(({ rewrites }) => rewrites.map(({ pattern }) => pattern)),
      [['a'], ['c'], ['a'], ['a'], ['a']],
    )
  })

  for (const [written, password] of [
    ['12345', '12345'],
    ['012345', '012345'],
    ['0x1F', '0x1F'],
    ['1e3', '1e3'],
    ['1.50', '1.50'],
    ['12345678901234567890123', '12345678901234567890123'],
    ['true', 'true'],
    ['yes', 'yes'],
    ['"012"', '012'],
    ['!!str 7', '7'],
    ['~', ''],
  ] as const) {
    it(`the password ${written} is ${JSON.stringify(password)}`, () => {
      assert.equal(passwordOf(written), `u:${password}`)
    })
  }

  for (const [written, on] of [
    ['yes', true],
    ['On', true],
    ['TRUE', true],
    ['"yes"', true],
    ['no', false],
    ['off', false],
  ] as const) {
    it(`accepts ${written} as a boolean`, () => {
      const { hosts, warnings } = parse(`configs: {a.io: {tls: {insecure_skip_verify: ${written}}}}`)
      assert.deepEqual([hosts['a.io']?.tls.skipVerify, warnings], [on, []])
    })
  }

  it('accepts a trailing ---, and ignores a second document with a warning', () => {
    assert.deepEqual(warningsOf('---\nmirrors: {a.io: }\n---\n'), [])
    const text = 'mirrors: {a.io: }\n---\nmirrors: {b.io: }\n'
    assert.deepEqual(parse(text).mirrors.names, ['a.io'])
    assertError(parse(text).warnings[0], { reason: 'second-document', line: 2, column: 1 })
  })

  it('uses the last duplicate key, merges duplicate sections, and warns', () => {
    const text =
      'mirrors:\n  a.io: {endpoint: [one]}\n  a.io: {endpoint: [two]}\nmirrors:\n  b.io: {endpoint: [three]}\n'
    assert.deepEqual(endpointsOf(text), { 'a.io': ['two'], 'b.io': ['three'] })
    assert.deepEqual(warningsOf(text), [
      'r.yaml:3:3: the key "a.io" appears twice; remove one of them: the last one is used',
      'r.yaml:4:1: the key "mirrors" appears twice; remove one of them: both are read',
    ])
  })

  /** An invalid entry and its warnings. The valid registry beside it must still be mirrored. */
  const wrong: readonly (readonly [entry: string, ...warnings: string[]])[] = [
    ['docker.io: https://m', 'r.yaml:3:14: mirrors."docker.io" must be a mapping of keys and values'],
    ['a.b: {endpoint: {x: y}}', 'r.yaml:3:19: mirrors."a.b".endpoint must be a list'],
    ['a.b: {endpoint: [[x]]}', 'r.yaml:3:20: mirrors."a.b".endpoint[0] must be text'],
    ['a.b: {rewrite: {x: []}}', 'r.yaml:3:22: mirrors."a.b".rewrite.x must be text'],
    ['a.b: *missing', 'r.yaml:3:8: there is no anchor'],
    ['? [a]\n  : {}', 'r.yaml:3:5: a key must be a plain name'],
    [
      'a.b\u200b: {}',
      'r.yaml:3:3: "a.b\u200b" is not a registry host',
      'r.yaml:3:6: found an invisible or typographic character (U+200B)',
    ],
    [
      'a.b: {endpoint: [\u201chttps://m\u201d]}',
      'r.yaml:3:20: found an invisible or typographic character (U+201C)',
      'r.yaml:3:20: the endpoint',
    ],
  ]
  for (const [entry, ...lines] of wrong) {
    it(`only warns about ${JSON.stringify(entry)}`, () => {
      const text = `mirrors:\n  good.io: {endpoint: [one]}\n  ${entry}\n`
      assert.deepEqual(endpointsOf(text)['good.io'], ['one'])
      const got = warningsOf(text)
      assert.equal(got.length, lines.length, got.join('\n'))
      for (const [index, line] of lines.entries()) assert(got[index]?.startsWith(line), got.join('\n'))
    })
  }

  it('keeps the valid settings of a host that has invalid ones', () => {
    const text = 'configs:\n  a.b: {tls: {insecure_skip_verify: maybe, ca_file: /ca}, auth: x}\n'
    assert.deepEqual(parse(text).hosts['a.b']?.tls.caFile, '/ca')
    assert.deepEqual(parse(text).hosts['a.b']?.tls.skipVerify, false)
    assert.equal(warningsOf(text).length, 2)
  })

  it('accepts a single endpoint without brackets, with a warning', () => {
    const text = 'mirrors:\n  a.b: {endpoint: "https://m"}\n'
    assert.deepEqual(endpointsOf(text), { 'a.b': ['m'] })
    assertError(parse(text).warnings[0], { line: 2, column: 19, values: ['endpoint', 'list'] })
  })
})

it('warns about a password without a username, and does not show it', () => {
  const warningsFor = (auth: string) => warningsOf(`configs:\n  a.test: {auth: {${auth}}}\n`)
  assert.deepEqual(
    warningsFor('password: hunter2').map((line) => line.includes('hunter2')),
    [false],
  )
  assert.deepEqual(warningsFor('username: me, password: hunter2'), [])
})
