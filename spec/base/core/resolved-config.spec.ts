import assert from 'node:assert/strict'
import { it } from 'node:test'
import { hashPrivate } from '../../../lib/base/config/private-names.ts'
import { transferOf } from '../../../lib/base/config/transfer-section.ts'
import { resolveConfig } from '../../../lib/base/core/resolved-config.ts'
import { configWith } from '../../support/fixtures.ts'

it('resolves each access setting, and announces it with the hash of earlier releases', () => {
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
    const { access } = resolveConfig(configWith(keys))
    assert.deepEqual([access.mode, access.outageAudience, hashPrivate(access)], [mode, outageAudience, hash])
  }
})

it('has one tag mode for each configured registry', () => {
  const resolveTags = { '*': 'current', 'a.test': 'current', 'b.test': false, 'c.test': true }
  assert.deepEqual(Object.fromEntries(resolveConfig(configWith({ resolveTags })).tagModes), resolveTags)
})

it("applies a program's own evictionPercent to every feature", () => {
  const parsed = configWith({ keepUsed: { enabled: true } })
  const config = { ...parsed, keepUsed: { ...(parsed.keepUsed ?? assert.fail()), evictionPercent: 95 } }
  assert.deepEqual([resolveConfig(config).diskLimits.eviction, transferOf(config).evictionPercent], [95, 95])
})
