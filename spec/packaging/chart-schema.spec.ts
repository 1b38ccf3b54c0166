import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { describe, it } from 'node:test'
import { Ajv } from 'ajv'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import { type TextFormatName, textFormats } from '../../lib/base/config/formats.ts'
import { findRemovedSettings, removedSettings } from '../../lib/base/config/removed-settings.ts'
import { chartDefinitions, removedSettingsFile, valuesSchemaFile } from '../../scripts/chart-schema.ts'
import { fc } from '../support/fast-check.ts'

const schema = JSON.parse(readFileSync(valuesSchemaFile, 'utf8'))
const ajv = new Ajv({ strict: false, unicodeRegExp: false }).addSchema(schema, 'values')
// A template rejects the removed settings, which chart-defaults.spec.ts tests.
const chartAccepts = (config: object) =>
  ajv.validate('values', { config }) && findRemovedSettings(config).length === 0
const runs = { seed: 1, numRuns: 3000 }

function nodeAccepts(config: object): boolean {
  try {
    parseConfig(JSON.stringify(config), '/config.yaml', { hostname: 'node', variables: { LEVEL: 'debug' } })
    return true
  } catch {
    return false
  }
}

const joined = (...pieces: readonly string[]) =>
  fc.array(fc.constantFrom(...pieces), { maxLength: 6 }).map((parts) => parts.join(''))

describe("the chart's values schema", () => {
  it("has the node's current schema; if not, run npm run chart:schema", () => {
    assert.deepEqual(schema.definitions, chartDefinitions())
    assert.deepEqual(JSON.parse(readFileSync(removedSettingsFile, 'utf8')), removedSettings)
  })

  it('agrees with the node on typical values and mistakes', () => {
    const variable = '$' + '{LEVEL}'
    const configs = [
      ...[
        'credentials',
        'auto',
        'Auto',
        'true',
        true,
        ['auto'],
        ['mycompany'],
        ['a.test', 'a.test'],
        'a.test,b.test',
        ['a.test/app:1'],
        ['https://A.test/b/*'],
      ].map((value) => ({ private: value })),
      ...[
        'fresh',
        'Fresh',
        'false',
        { '*': 'fresh' },
        { 'docker.io': 'no' },
        { 'docker.io/library': false },
      ].map((resolveTags) => ({ resolveTags })),
      ...['debug', 'DEBUG', variable, null].map((level) => ({ log: { level } })),
      ...['1s', '1', 1, '1 s', '1m30s', '2h'].map((shutdownGrace) => ({ shutdownGrace })),
      ...['*:1', ':1', 'host:1', '[::]:1', []].map((listen) => ({ registry: { listen } })),
      ...['1MiB/s', '1MiB', '255KiB/s', '256KiB/s'].map((rate) => ({ transfer: { upload: { rate } } })),
      { transfer: { maxUploads: 3 } },
      { excludeReferences: [''] },
      { store: { namespaces: [] } },
      { 'x-note': 1 },
    ]
    for (const config of configs)
      assert.equal(chartAccepts(config), nodeAccepts(config), JSON.stringify(config))
  })

  it('agrees with the node on every private entry and on the range of durations', async () => {
    const entry = joined(
      'a',
      'B',
      'localhost',
      '.io',
      '.',
      '/',
      '/app',
      ':5000',
      ':',
      '*',
      '-',
      '_',
      'https://',
      'auto',
      ' ',
    )
    const duration = fc
      .tuple(fc.oneof(fc.nat(30), fc.nat(1100), fc.nat(100_000)), fc.constantFrom('ms', 's', 'm', 'h', 'd'))
      .map((parts) => parts.join(''))
    const config = fc.oneof(
      entry.map((name) => ({ private: [name] })),
      duration.map((flightPatience) => ({ flightPatience })),
      duration.map((auditInterval) => ({ auditInterval })),
    )
    const agree = (one: object) => chartAccepts(one) === nodeAccepts(one)
    // The node compiles its schema again whenever the keys change.
    const sorted = (await fc.sample(config, runs)).sort((a, b) =>
      String(Object.keys(a)).localeCompare(String(Object.keys(b))),
    )
    assert.deepEqual(
      sorted.filter((one) => !agree(one)),
      [],
    )
  })

  it('never rejects a text that the node accepts', async () => {
    const text = joined(
      'a',
      'Z',
      '1',
      '192.0.2.7',
      '::',
      '::1',
      '[::1]',
      ':5001',
      '.',
      '-',
      '_',
      '/',
      '*',
      's',
      'MiB',
      '/s',
      'https://',
    )
    for (const name of Object.keys(textFormats) as TextFormatName[]) {
      const isAccepted = (value: string) => ajv.validate(`values#/definitions/${name}`, value)
      await fc.assert(
        fc.property(text, (value) => textFormats[name].problem(value) !== undefined || isAccepted(value)),
        runs,
      )
    }
  })
})
