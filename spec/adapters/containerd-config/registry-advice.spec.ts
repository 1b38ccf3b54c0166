import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ContainerdVersion } from '../../../lib/adapters/containerd-config/cri-settings.ts'
import { registryResult } from '../../../lib/adapters/containerd-config/registry-advice.ts'
import { tomlTable } from '../../../lib/adapters/containerd-config/toml-edit.ts'
import { codedLine } from '../../support/problems.ts'

const certsDir = '/etc/containerd/certs.d'
const path = '/etc/containerd/config.toml'
const old = '[plugins."io.containerd.grpc.v1.cri".registry'
const images = '[plugins."io.containerd.cri.v1.images".registry'
const set = `  config_path = "${certsDir}"`
const two = `config_path = "${certsDir}:/etc/docker/certs.d"`
const endpoint = 'endpoint = ["https://cache.example.com"]'

const rows: readonly (readonly [
  title: string,
  text: string | undefined,
  version: ContainerdVersion,
  expected: RegExp,
  lines?: readonly string[],
])[] = [
  ['the 1.x plugin name', `version = 2\n${old}]\n${set}\n`, [1, 7], /^ok .*\/etc/],
  ['the 1.x plugin name, migrated by 2.x', `version = 2\n${old}]\n${set}\n`, [2, 1], /^ok/],
  ['a directory with a trailing slash', `version = 3\n${images}]\n${set.slice(0, -1)}/"\n`, [2, 1], /^ok/],
  [
    'the 2.x plugin name in a version 2 file, for 1.7',
    `version = 2\n${images}]\n${set}\n`,
    [1, 7],
    /^CONFIG_PATH_WRONG .*\/etc\/containerd\/config\.toml.*starling configure --containerd/,
    [`${old}]`, set],
  ],
  [
    'no version line, for 1.7',
    `${old}]\n${set}\n`,
    [1, 7],
    /^CONFIG_PATH_WRONG .*not set/,
    ['[plugins.cri.registry]', set],
  ],
  [
    'no version line, for 2.1',
    `${old}]\n${set}\n`,
    [2, 1],
    /^CONFIG_PATH_WRONG .*not set/,
    [`${images}]`, set],
  ],
  [
    'the 1.x plugin name in a version 4 file',
    `version = 4\n${old}]\n${set}\n`,
    [2, 3],
    /^CONFIG_PATH_WRONG .*two directories/,
    [`${images}]`, set],
  ],
  [
    'a version that is too new',
    'version = 3\n',
    [1, 7],
    /^CONTAINERD_CONFIG_INVALID containerd 1\.7 .*maximum is 2/,
  ],
  [
    'no file, for 1.7',
    undefined,
    [1, 7],
    /^CONFIG_PATH_WRONG .*--containerd-config/,
    ['version = 2', `${old}]`, set],
  ],
  ['no file, for 2.4', undefined, [2, 4], /^CONFIG_PATH_WRONG /, ['version = 3', `${images}]`, set]],
  [
    'two directories, for 2.1',
    `version = 3\n${images}]\n${two}\n`,
    [2, 1],
    /^CONFIG_PATH_WRONG .*certs\.d:\/etc\/docker/,
    [`${images}]`, set],
  ],
  ['two directories, for 1.7', `version = 2\n${old}]\n${two}\n`, [1, 7], /^CONFIG_PATH_UNCERTAIN .*2\.1/],
  [
    'two directories, while another setting disables the transfer service in 2.1',
    `version = 3\n${images}]\n${two}\n${images}.configs.a.auth]\n`,
    [2, 1],
    /^CONFIG_PATH_UNCERTAIN .*registry\.configs .*starling configure/,
    [`${images}]`, set],
  ],
  [
    'unset, for 2.2, whose default lists two directories',
    'version = 3\n',
    [2, 2],
    /^CONFIG_PATH_WRONG .*config\.toml, .*2\.2 .*two directories/,
    [`${images}]`, set],
  ],
  [
    'another directory',
    `version = 2\n${old}]\nconfig_path = "/a"\n`,
    [1, 6],
    /^CONFIG_PATH_WRONG .* \/a, .*set certsDir/,
  ],
  [
    'mirrors beside config_path',
    `version = 2\n${old}]\n${set}\n${old}.mirrors."docker.io"]\n${endpoint}\n`,
    [2, 1],
    /^MIRRORS_CONFLICT .*NotReady.*\[plugins\."io\.containerd\.grpc\.v1\.cri"\.registry\.mirrors\."docker\.io"\] in \/etc\/containerd\/config\.toml; .*starling config from-containerd \/etc/,
  ],
  [
    'mirrors alone',
    `version = 2\n${old}.mirrors."docker.io"]\n${endpoint}\n`,
    [1, 7],
    /^MIRRORS_CONFLICT (?!.*NotReady)/,
  ],
  [
    'TLS of a registry beside config_path, for 1.7',
    `version = 2\n${old}]\n${set}\n${old}.configs."r.example.com".tls]\ninsecure_skip_verify = true\n`,
    [1, 7],
    /^MIRRORS_CONFLICT .*configs\."r\.example\.com"\.tls\] in/,
  ],
  [
    'a password of a registry beside config_path',
    `version = 2\n${old}]\n${set}\n${old}.configs."r.example.com".auth]\nusername = "a"\n`,
    [1, 7],
    /^ok/,
  ],
  [
    'no CRI',
    'disabled_plugins = ["cri"]\n',
    [1, 7],
    /^CONFIG_PATH_WRONG .*not set/,
    ['[plugins.cri.registry]', set],
  ],
]

describe('config_path of containerd:', () => {
  for (const [title, text, version, expected, lines] of rows) {
    it(title, () => {
      const files = text === undefined ? [] : [{ path, content: tomlTable(text) }]
      const found = registryResult(files, version, certsDir, 'machine')
      assert.match(codedLine(found), expected)
      assert.doesNotMatch(found.detail, /\n/)
      assert.deepEqual(found.lines, lines)
    })
  }

  it('for 2.3, rejects a drop-in of a higher version than the file that imports it', () => {
    const main = { path, content: tomlTable('version = 2\n') }
    const dropIn = { path: '/conf.d/99-nvidia.toml', content: tomlTable('version = 4\n') }
    const found = registryResult([main, dropIn], [2, 3], certsDir, 'machine')
    assert.match(
      codedLine(found),
      /^CONTAINERD_CONFIG_INVALID containerd 2\.3 .*99-nvidia\.toml has version 4, .*version 2/,
    )
  })
})
