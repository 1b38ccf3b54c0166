import assert from 'node:assert/strict'
import { it } from 'node:test'
import { containerdLines } from '../../../lib/adapters/containerd-config/containerd-results.ts'
import { settingsFile } from '../../../lib/adapters/containerd-config/cri-status.ts'
import { codedLine } from '../../support/problems.ts'

it('settings reported over CRI give the same verdicts as config.toml', () => {
  const verdicts = (registry: object, discardUnpackedLayers = false) => {
    const told = settingsFile({ registry, containerd: { discardUnpackedLayers } })
    const lines = containerdLines({
      files: told === undefined ? [] : [told],
      version: [1, 7],
      templates: [],
      certsDir: '/certs.d',
      place: 'pod',
    })
    return lines.map(codedLine).join('\n')
  }
  const good = { configPath: '/certs.d', mirrors: null, configs: { 'a.test': { tls: null, auth: null } } }
  assert.match(verdicts(good), /^ok .* \/certs\.d$/m)
  assert.match(verdicts(good, true), /^LAYERS_DISCARDED .*config\.toml/m)
  assert.match(
    verdicts({ configPath: '' }),
    /^CONFIG_PATH_WRONG .*host.* config_path = "\/certs\.d" in config\.toml/,
  )
  const conflicts = { ...good, configs: { 'a.test': { tls: { caFile: '/ca' } } } }
  assert.match(verdicts(conflicts), /^MIRRORS_CONFLICT .*configs.*a\.test.*tls/)
  assert.equal(settingsFile({ containerd: {} }), undefined)
})
