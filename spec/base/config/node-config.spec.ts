import assert from 'node:assert/strict'
import { it } from 'node:test'
import { hashPrivate } from '../../../lib/base/config/private-names.ts'
import { flightRules, resolveTagsOf } from '../../../lib/base/config/tag-policy.ts'
import { configWith } from '../../support/fixtures.ts'

it('resolves each access setting, and announces it with the hash that its peers compare', () => {
  for (const [keys, mode, outageAudience, hash] of [
    [{ private: [] }, 'list', 'none', 'e3b0c44298fc1c14'],
    [
      { private: ['a.test/team'], public: { imports: true, duringOutage: true } },
      'list',
      'all',
      '143375064dc641ee',
    ],
    [
      { private: 'credentials', public: { duringOutage: 'namespaces' } },
      'credentials',
      'namespaces',
      '9713b6b360becafb',
    ],
  ] as const) {
    const { access } = configWith(keys)
    assert.deepEqual([access.mode, access.outageAudience, hashPrivate(access)], [mode, outageAudience, hash])
  }
})

it('has one tag mode for each configured registry', () => {
  const resolveTags = { '*': 'current', 'a.test': 'current', 'b.test': false, 'c.test': true }
  assert.deepEqual(configWith({ resolveTags }).tagModes, resolveTags)
})

it('applies * to a host that has the name of an inherited property', () => {
  const config = configWith({ resolveTags: false, flights: false })
  assert.deepEqual([resolveTagsOf(config, 'constructor'), flightRules(config)('constructor')], [false, false])
})
