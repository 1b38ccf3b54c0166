import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { Ajv2020 } from 'ajv/dist/2020.js'
import type { ConfigDocument } from '../../../lib/base/config/config-document.ts'
import { configJsonSchema, parseConfigFile } from '../../../lib/base/config/config-file.ts'
import { shownDocument, shownYaml } from '../../../lib/base/config/effective-document.ts'
import { fc } from '../../support/fast-check.ts'

const name = fc.stringMatching(/^[A-Za-z0-9]([A-Za-z0-9._-]{0,10}[A-Za-z0-9])?$/)
const path = fc
  .array(fc.stringMatching(/^[A-Za-z0-9 _:#'"@%é\u00a0\u201c&*!|>{}-]{1,12}$/), {
    minLength: 1,
    maxLength: 4,
  })
  .filter((parts) => parts.every((part) => part.trim() !== ''))
  .chain((parts) => fc.constantFrom(`/${parts.join('/')}`, parts.join('/')))
const address = fc.oneof(fc.ipV4(), fc.constantFrom('[::]', '[::1]', '[FE80:0::1]', '[2001:db8::7]'))
/** Each listener gets its own port range, because two must not share a port. */
const endpoint = (first: number) =>
  fc.tuple(fc.oneof(address, fc.constant('*')), fc.integer({ min: first, max: first + 9_999 })).map(join)
const join = ([host, port]: [string, number]): string => `${host}:${port}`
const reachable = address.filter((host) => host !== '0.0.0.0' && host !== '[::]')
const advertised = fc.oneof(
  fc.ipV4().filter((ip) => ip !== '0.0.0.0'),
  fc.constant('2001:DB8::7'),
  fc.tuple(reachable, fc.integer({ min: 1, max: 65_535 })).map(join),
)
const duration = (min: number, max: number) =>
  fc.oneof(
    fc.integer({ min, max }).map((ms) => `${ms}ms`),
    fc.constant(`${Math.ceil(min / 1000) + 1}s`),
  )
const unique = <T>(item: fc.Arbitrary<T>, minLength = 0) => fc.uniqueArray(item, { minLength, maxLength: 4 })
const oneOrMore = <T>(item: fc.Arbitrary<T>) => fc.oneof(item, unique(item, 1))
/** Any subset of the keys. */
const some = <T extends object>(parts: { [K in keyof T]: fc.Arbitrary<T[K]> }) =>
  fc.record(parts, { requiredKeys: [], noNullPrototype: true })

const rate = fc.constantFrom('unlimited', '256KiB/s', '50MB/s', '1.5GiB/s')
const flow = some({
  rate,
  ratePerPeer: rate,
  atOnce: fc.integer({ min: 1, max: 4096 }),
  atOncePerPeer: fc.integer({ min: 1, max: 4096 }),
})
const registries = fc.constantFrom('docker.io', 'index.docker.io', 'r.example.com:5000', '*')
const byRegistry = <T>(value: fc.Arbitrary<T>) =>
  fc.oneof(value, fc.dictionary(registries, value, { noNullPrototype: true }))

const documents = some<ConfigDocument>({
  node: some({ name, zone: fc.oneof(fc.constant(''), name) }),
  dataDir: path,
  registries: path,
  registry: some({
    listen: oneOrMore(endpoint(10_000)),
    plainListen: fc.constant('127.0.0.1:5004'),
    stallTimeout: duration(100, 300_000),
    workers: fc.integer({ min: 1, max: 64 }),
    maxConnections: fc.integer({ min: 1, max: 65_535 }),
  }),
  transfer: some({
    verify: fc.constantFrom('full' as const, 'off'),
    stripeThreshold: fc.constantFrom('0B', '10MB', '1.5GiB'),
    quarantine: duration(1000, 86_400_000),
    stripeWidth: fc.integer({ min: 1, max: 16 }),
    upload: flow,
    download: flow,
  }),
  p2p: some({ listen: oneOrMore(endpoint(20_000)), advertise: oneOrMore(advertised), udp: fc.boolean() }),
  bootstrap: unique(fc.oneof(advertised, fc.constantFrom('node-1', 'node-2.example.com:77'))),
  store: fc.oneof(
    fc.record({ type: fc.constant('oci-layout' as const), path }, { noNullPrototype: true }),
    some({
      type: fc.constant('containerd' as const),
      socket: path,
      namespaces: unique(name, 1),
      contentPath: path,
    }),
  ),
  auditInterval: duration(1000, 86_400_000),
  trust: fc.oneof(
    fc.constant('files' as const),
    some({ authority: path }),
    some({ dir: path, serverCa: path, clientKey: path, psk: path, revocations: path }),
  ),
  ops: some({ socket: path, listen: endpoint(30_000) }),
  health: some({ listen: endpoint(40_000), metrics: fc.boolean() }),
  log: some({ level: fc.constantFrom('debug' as const, 'info', 'warn', 'error') }),
  metrics: some({ spegelNames: fc.boolean() }),
  images: some({ dir: path, platform: fc.constantFrom('all', 'linux/amd64', 'linux/arm/v7') }),
  shutdownGrace: duration(0, 3_600_000),
  certsDir: path,
  excludeReferences: unique(fc.constantFrom(':latest$', '^docker\\.io/', ':.*-dev$', "'", '#x: y')),
  shareLatest: fc.boolean(),
  'disable-default-endpoint': fc.boolean(),
  manageHosts: fc.boolean(),
  removeHostsAtStop: fc.boolean(),
  private: fc.constantFrom('credentials', 'a.io', ['docker.io/me', 'https://B.io:5000/'], []),
  resolveTags: byRegistry(fc.constantFrom(true, false, 'current' as const)),
  flights: byRegistry(fc.boolean()),
  flightPatience: duration(500, 20_000),
  disputedTags: fc.constantFrom('auto' as const, 'refuse', 'majority'),
  keep: unique(
    fc.record(
      {
        images: fc.constantFrom('a.io', 'https://B.io:5000/app/*', 'docker.io/me'),
        copies: fc.integer({ min: 1, max: 1000 }),
      },
      { noNullPrototype: true },
    ),
  ),
  keepBudget: fc.constantFrom('0B', '50GB', '1.5TiB'),
  supervisor: some({
    listen: oneOrMore(endpoint(50_000)),
    advertise: oneOrMore(advertised),
    names: unique(fc.constantFrom('starling.example.com', '192.0.2.9', '2001:db8::9')),
    certificateLifetime: duration(60_000, 86_400_000),
    keepNames: duration(60_000, 86_400_000),
  }),
})

const joins: ConfigDocument = { server: 'https://[2001:db8::1]', tokenFile: 'token', dataDir: '/d' }
const serves: ConfigDocument = { 'embedded-registry': true, 'supervisor-metrics': true }

describe('the effective configuration', () => {
  const read = (text: string, hostname = 'machine', ipv6 = true) =>
    parseConfigFile(text, '/x/c.yaml', { hostname, ipv6, small: ipv6 })
  /** Serializes as ASCII-only JSON, which is valid YAML. */
  const textOf = (given: ConfigDocument) =>
    JSON.stringify(given).replace(/[^ -~]/g, (odd) => `\\u${odd.charCodeAt(0).toString(16).padStart(4, '0')}`)
  const holds = (given: ConfigDocument) => {
    const { config, document } = read(textOf(given))
    const text = shownYaml(document)
    // The result must be the same on another machine.
    assert.deepEqual(read(text, 'other', false).config, config, text)
  }

  it('parses back to the same configuration, for any input', async () => {
    await fc.assert(fc.property(documents, holds), { numRuns: 50 })
    for (const given of [joins, serves]) holds(given)
  })

  it('names every key of the schema that has a default', () => {
    const shown = JSON.stringify(shownDocument(read('{}').document))
    const visit = (schema: object): void => {
      for (const [key, value] of Object.entries((schema as { properties?: object }).properties ?? {})) {
        const isShown = shown.includes(`"${key}":`)
        assert(isShown || !('default' in (value as object)), `${key} has a default and is not shown`)
        visit(value as object)
      }
    }
    visit(configJsonSchema)
  })

  it('contains only the paths of secrets', () => {
    const { trust } = shownDocument(read('{}').document)
    for (const value of Object.values(trust)) assert.match(String(value), /^\//)
  })
})

describe('the JSON Schema of the configuration', () => {
  it('is valid under draft 2020-12', () => {
    const ajv = new Ajv2020({ strict: false, validateFormats: false, discriminator: true })
    assert.equal(ajv.validateSchema(configJsonSchema), true)
    const validate = ajv.compile(configJsonSchema)
    assert.equal(validate({ node: { name: 'a' } }), true)
    assert.equal(validate({ nod: {} }), false)
  })

  it('describes every key', () => {
    const visit = (schema: object, where: string): void => {
      for (const [key, value] of Object.entries((schema as { properties?: object }).properties ?? {})) {
        const { description, const: fixed } = value as { description?: string; const?: string }
        assert(fixed !== undefined || (description ?? '').length > 5, `${where}.${key} has no description`)
        visit(value as object, `${where}.${key}`)
      }
    }
    visit(configJsonSchema, 'config')
  })
})
