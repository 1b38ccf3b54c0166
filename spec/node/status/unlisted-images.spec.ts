import assert from 'node:assert/strict'
import { it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { unlistedImages } from '../../../lib/node/status/unlisted-images.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'

const config = parseConfig(
  '{keepUsed: {enabled: true, period: 1d}, excludeReferences: [secret]}',
  'config.yaml',
  { hostname: 'node' },
)
const settings = { config, mirrors: { names: ['r.test'], wildcard: false } }
const [digest, wallMs] = [fakeDigest('app'), 1e12]
const used = (registry: string, repository: string, lastUsedMs = wallMs) => ({
  registry,
  repository,
  digest,
  tags: [{ tag: '1', atMs: 0 }],
  sinceMs: 0,
  lastUsedMs,
  isImport: false,
})

it('gives the reason for each image in use, and names no excluded one', () => {
  const unshared = [
    used('localhost:30500', 'app'),
    used('other.test', 'app'),
    used('r.test', 'secret'),
    used('other.test', 'old', 1),
  ]
  const vanished = [{ registry: 'r.test', repository: 'gone', tag: '', digest }]
  const [hidden, ...others] = unlistedImages({ unshared, vanished }, settings, wallMs)
  assert.deepEqual([hidden?.reason, hidden?.reference.includes('secret')], ['excluded', false])
  assert.deepEqual(others, [
    { reference: 'localhost:30500/app:1', reason: 'loopback' },
    { reference: 'other.test/app:1', reason: 'not-mirrored' },
    { reference: `r.test/gone@${digest}`, reason: 'no-holder' },
  ])
})
