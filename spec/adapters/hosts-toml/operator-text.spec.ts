import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { describe, it } from 'node:test'
import { stringify } from 'smol-toml'
import { tlsOf, withoutTls } from '../../../lib/adapters/hosts-toml/hosts-pem.ts'
import { renderContent } from '../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { editedText } from '../../../lib/adapters/hosts-toml/migration.ts'
import { operatorText, unmarkedText } from '../../../lib/adapters/hosts-toml/operator-text.ts'
import { parseToml } from '../../../lib/adapters/hosts-toml/toml-overlay.ts'
import { fc } from '../../support/fast-check.ts'

const mirrorUrl = 'https://127.0.0.1:5002'
const registry = 'https://r.test'
const tls = '-----BEGIN CERTIFICATE-----\nAAAA==\n-----END CERTIFICATE-----\n'
const mirror = { ca: 'hosts.toml', client: 'hosts.toml', dial_timeout: '1s' }
const cache = { header: { authorization: 'old' } }
const base = `# Cache\nserver = ""\n\n[host."https://cache.test"]\n[host."https://cache.test".header]\nauthorization = "old"\n`
/** The endpoint and the registry's credentials come from registries.yaml. */
const content = {
  server: registry,
  header: { Authorization: 'from-settings' },
  host: {
    [mirrorUrl]: mirror,
    'https://endpoint.test/v2': { capabilities: ['pull'] },
    'https://cache.test': cache,
    'https://cache.test#attempt-2': { ...cache, dial_timeout: '6s' },
    [`${mirrorUrl}/after`]: mirror,
  },
}
const render = (text: string, wanted: Record<string, unknown> = content) =>
  renderContent(wanted, 'file', { base: text, mirrorUrl, tls, record: { directory: 'r.test' } })
const generated = render(base)
const after = (header: string, line: string) =>
  generated.replace(new RegExp(`^${RegExp.escape(header)}.*\\n`, 'm'), (found) => `${found}${line}\n`)
const replaceLast = (pattern: RegExp, line: string) => {
  const lines = generated.split('\n')
  return lines
    .with(
      lines.findLastIndex((one) => pattern.test(one)),
      line,
    )
    .join('\n')
}

describe("the operator's text in a generated file", () => {
  const line = fc.oneof(
    fc.constantFrom(
      ...base.split('\n'),
      ...[
        '[host]',
        '[header]',
        "[host.'https://b.test']",
        'ca = [',
        '"a.crt",',
        ']',
        'x = """',
        '"""',
        'a.b = 1',
      ],
      ...[
        'header = { authorization = "old" }',
        'skip_verify = true\r',
        '[[list]]',
        '# sha256:0',
        'k = "\\e"',
      ],
    ),
    fc.string({ unit: 'binary', maxLength: 8 }),
  )
  const text = fc
    .tuple(fc.constantFrom('', '', '\ufeff'), fc.array(line, { maxLength: 8 }), fc.constantFrom('', '\n'))
    .map(([start, lines, end]) => start + lines.join('\n') + end)

  it('is recovered exactly, and the file has the wanted content whatever that text is', () =>
    fc.assert(
      fc.property(text, (original) => {
        const file = render(original)
        const { starling, 'starling-tls': material, ...parsed } = parseToml(file) ?? {}
        assert.deepEqual([parsed, starling, material], [content, {}, tls])
        assert.deepEqual(Object.keys(Object(parsed.host)), Object.keys(content.host))
        assert.deepEqual(operatorText(file, registry), { text: original, hasLostEdit: false })
      }),
      { numRuns: 500 },
    ))

  it('never contains the key or throws, however the file is damaged', () =>
    fc.assert(
      fc.property(fc.nat(), fc.nat({ max: 3 }), line, (position, count, inserted) => {
        const lines = generated.split('\n')
        const damaged = lines.toSpliced(position % lines.length, count, inserted).join('\n')
        assert.ok(!operatorText(damaged, registry).text.includes('AAAA'))
      }),
      { numRuns: 500 },
    ))

  it('has no key after every line is commented out, or a TOML tool has rewritten the file', () => {
    const commented = generated.replaceAll(/^(?=.)/gm, '# ')
    const rewritten = stringify(parseToml(generated))
    assert.deepEqual(parseToml(operatorText(commented, registry).text), {})
    for (const text of [operatorText(commented, registry).text, unmarkedText(rewritten, base)])
      assert.ok(!text.includes('AAAA'), text)
    for (const text of [generated, commented, rewritten]) assert.ok(!withoutTls(text).includes('AAAA'), text)
  })

  it('can be deleted up to the end of the file, without the TLS material', () => {
    for (const line of base.split('\n').filter((line) => line !== ''))
      assert.equal(tlsOf(generated.slice(0, generated.indexOf(line))), tls, line)
  })

  it('has one table after sed has replaced every header', () => {
    const table = '[host."https://cache.test"]'
    const hosts = {
      [mirrorUrl]: mirror,
      'https://cache.test': {},
      'https://cache.test#attempt-2': { dial_timeout: '6s' },
    }
    const file = render(`server = ""\n${table}\n`, { server: '', host: hosts })
    const { text } = operatorText(file.replaceAll(/^\[host\..*/gm, '[host."https://b.test"]'), registry)
    assert.equal(text, 'server = ""\n[host."https://b.test"]\n')
  })

  const withNew = base.replace('old', 'new')
  const edits: Readonly<Record<string, readonly [edited: string, expected: string]>> = {
    'a changed line': [generated.replace('"old"', '"new"'), withNew],
    'a change of every occurrence': [generated.replaceAll('"old"', '"new"'), withNew],
    'a change of only the repetition': [generated.replace(/"old"(?= # starling)/, '"new"'), withNew],
    'a line that replaces the repetition': [replaceLast(/^authorization/, 'authorization = "new"'), withNew],
    'a changed address': [
      generated.replaceAll('cache.test', 'c.test'),
      base.replaceAll('cache.test', 'c.test'),
    ],
    'a changed server': [
      generated.replace(registry, 'https://p.test'),
      base.replace('""', '"https://p.test"'),
    ],
    'a line that replaces the server': [
      replaceLast(/^server/, 'server = "https://p.test"'),
      base.replace('""', '"https://p.test"'),
    ],
    'a deleted host': [
      generated.replaceAll(/^\[host."https:\/\/cache.test"\S*\n|^auth.*"\n/gm, ''),
      '# Cache\nserver = ""\n\n',
    ],
    'an appended line': [`${generated}x-team = "shop"\n`, `${base}x-team = "shop"\n`],
    'a line in the table of an endpoint': [
      after('[host."https://endpoint.test/v2"]', 'skip_verify = true'),
      `${base}[host."https://endpoint.test/v2"]\nskip_verify = true\n`,
    ],
    'a duplicated table': [
      generated.replace(
        /^\[host."https:..endpoint.*\n.*\n/m,
        (table) => table + table.replace('endpoint', 'more'),
      ),
      `${base}[host."https://more.test/v2"]\ncapabilities = [ "pull" ]\n`,
    ],
    'a typo': [generated.replace('cache.test"]', 'cache.test"'), base.replace('cache.test"]', 'cache.test"')],
    'Windows line endings': [generated.replaceAll('\n', '\r\n'), base.replaceAll('\n', '\r\n')],
    'a deleted header': [generated.replace(/^(?:#.*\n){6}/, ''), base],
  }
  for (const [name, [edited, text]] of Object.entries(edits))
    it(`includes ${name}`, () =>
      assert.deepEqual(operatorText(edited, registry), { text, hasLostEdit: false }))

  for (const [name, edited] of Object.entries({
    'credentials from registries.yaml': generated.replace('from-settings', 'new'),
    'an endpoint from registries.yaml': generated.replace('endpoint.test', 'other.test'),
    "a line in the mirror's table": after(`[host."${mirrorUrl}"]`, 'skip_verify = true'),
    "a value in the mirror's table": replaceLast(/^dial_timeout/, 'dial_timeout = "9s"'),
  }))
    it(`omits an edit of ${name}, and reports that`, () =>
      assert.deepEqual(operatorText(edited, registry), { text: base, hasLostEdit: true }))
})

describe("the operator's text in an edited file of 0.12.0", () => {
  const body = `# Here before: file
server = ""

[host."${mirrorUrl}"]
ca = ".starling-ca.pem"
client = ".starling-client.pem"

[host."https://cache.test".header]
authorization = "old"

[host."https://cache.test#attempt-2".header]
authorization = "old"
`
  const owner = '# Written by starling configure. It updates this file as long as nobody else has changed it.'
  const released = `${owner}\n# sha256:${hash('sha256', body, 'hex')}\n${body}`

  it('is the backup with an appended comment', () =>
    assert.equal(editedText(`${released}# Mine\n`, base), `${base}# Mine\n`))

  it('is the backup with a changed value', () =>
    assert.equal(editedText(released.replaceAll('"old"', '"new"'), base), base.replace('old', 'new')))

  it('has every host but the mirror if there is no backup', () =>
    assert.deepEqual(parseToml(editedText(`${released}# Mine\n`, undefined)), {
      server: '',
      host: { 'https://cache.test': cache },
    }))
})
