import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { readHostsSnapshot } from '../../../lib/adapters/hosts-toml/hosts-snapshot.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { offerFilter, tagRules } from '../../../lib/base/config/tag-policy.ts'
import type { StarlingError } from '../../../lib/base/core/errors.ts'
import { unknownHosts } from '../../../lib/base/core/hosts-snapshot.ts'
import { type CertsLab, startCertsLab } from '../../adapters/hosts-toml/certs-lab.ts'

const configOf = (text: string) => parseConfig(text, 'c.yaml', { hostname: 'h' })
const off = 'disable-default-registry-endpoint: true'

describe('a tag on which nodes disagree', () => {
  let lab: CertsLab
  before(async () => {
    lab = await startCertsLab()
  })
  after(() => lab[Symbol.asyncDispose]())

  async function disputedAt(settings: string, registries: string) {
    const certsDir = await lab.lay({})
    await lab.configure(certsDir, registries, settings)
    const config = lab.configOf(certsDir, settings)
    const hosts = await readHostsSnapshot(config)
    return tagRules(config, parseRegistries(registries, 'r'), () => hosts)('a.io').disputed
  }

  const rows: readonly (readonly [config: string, registries: string, disputed: 'refuse' | 'majority'])[] = [
    ['disputedTags: auto', 'mirrors: {a.io: }', 'refuse'],
    [off, 'mirrors: {a.io: }', 'majority'],
    [off, 'mirrors: {"*": }', 'majority'],
    [off, 'mirrors: {a.io: {endpoint: [e]}}', 'refuse'],
    [off, 'mirrors: {"*": {endpoint: [e]}}', 'refuse'],
    [off, 'mirrors: {"*": {endpoint: [e]}, a.io: }', 'majority'],
    [off, 'mirrors: {a.io: }\nconfigs: {a.io: {tls: {ca_file: /x}}}', 'refuse'],
    [off, 'mirrors: {b.io: }', 'refuse'],
    [off, 'mirrors: {a.io: {endpoint: ["https://127.0.0.1:6443"]}}', 'majority'],
    [`${off}\ndisputedTags: refuse`, 'mirrors: {a.io: }', 'refuse'],
    ['disputedTags: majority', 'mirrors: {a.io: {endpoint: [e]}}', 'majority'],
  ]
  for (const [config, registries, disputed] of rows) {
    it(`${config.replace('\n', ', ')}; ${registries.replace('\n', '; ')}: ${disputed}`, async () =>
      assert.equal(await disputedAt(config, registries), disputed))
  }
})

describe('tag resolution by peers', () => {
  const resolveAt = (config: string, registry: string) =>
    tagRules(configOf(config), parseRegistries('mirrors: {"*": }', 'r'), () => unknownHosts)(registry).resolve
  for (const [config, registry, resolve] of [
    ['{}', 'a.io', 'current'],
    ['resolveTags: true', 'a.io', true],
    ['resolveTags: false', 'a.io', false],
    ['resolveTags: {a.io: false}', 'a.io', false],
    ['resolveTags: {a.io: false}', 'b.io', 'current'],
    ['resolveTags: {"*": false, a.io: true}', 'a.io', true],
    ['resolveTags: {"*": false, a.io: true}', 'b.io', false],
    ['resolveTags: {index.docker.io: false}', 'docker.io', false],
    ['resolveTags: {"https://Ghcr.io/": false}', 'ghcr.io', false],
    ['resolveTags: {a.io: false}', 'constructor', 'current'],
  ] as const) {
    it(`${config}: ${resolve} for ${registry}`, () => assert.equal(resolveAt(config, registry), resolve))
  }

  for (const [config, message] of [
    [
      'resolveTags: yes',
      'c.yaml:1:14: resolveTags must be true, false or current, not "yes"; use one of these',
    ],
    [
      'resolveTags: fresh',
      'c.yaml:1:14: the value fresh of resolveTags has been removed; use current instead',
    ],
    [
      'resolveTags: {ghcr.io/team: false}',
      'c.yaml:1:29: "ghcr.io/team" is not a registry host; write ghcr.io, without scheme and path, or "*" for all',
    ],
  ] as const) {
    it(`rejects ${config} with a hint`, () =>
      assert.throws(
        () => configOf(config),
        (error: StarlingError) => error.format() === message,
      ))
  }

  const offers = (config: string, reference: readonly [registry: string, repository: string, tag: string]) =>
    offerFilter(configOf(config)).offers(...reference)
  for (const [config, tag, offered] of [
    ['{}', 'latest', false],
    ['{}', 'latest-1', true],
    ['shareLatest: true', 'latest', true],
    ['excludeReferences: [":nightly$"]', 'latest', false],
    ['excludeReferences: [":nightly$"]', 'nightly', false],
    ['excludeReferences: ["^a\\\\.io/team/"]\nshareLatest: true', 'latest', false],
  ] as const) {
    it(`${config.replace('\n', ', ')}: a.io/team/app:${tag} is ${offered ? 'shared' : 'not shared'}`, () =>
      assert.equal(offers(config, ['a.io', 'team/app', tag]), offered))
  }
})
