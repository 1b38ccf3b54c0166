import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import {
  containerdConfigFiles,
  readTemplates,
  templateFacts,
} from '../../../lib/adapters/containerd-config/containerd-files.ts'
import { containerdLines } from '../../../lib/adapters/containerd-config/containerd-results.ts'
import { tomlTable } from '../../../lib/adapters/containerd-config/toml-edit.ts'
import { codedLine } from '../../support/problems.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const certsDir = '/etc/containerd/certs.d'

function verdicts(config: string, template?: string): Record<string, string> {
  const templates = template === undefined ? [] : [templateFacts('config.toml.tmpl', template)]
  const files = [{ path: '/etc/containerd/config.toml', content: tomlTable(config) }]
  const lines = containerdLines({ files, version: [2, 1], templates, certsDir, place: 'machine' })
  return Object.fromEntries(lines.map((line) => [line.what, codedLine(line)]))
}

const transfer = (folder: string) =>
  `[plugins."io.containerd.transfer.v1.local"]\nconfig_path = "${folder}"\n`

describe("checks of containerd's configuration", () => {
  for (const [title, config, what, expected] of [
    ['no config_path for the transfer service', '', 'config_path of transfers', /^ok /],
    [
      'the same config_path for the transfer service',
      transfer(certsDir),
      'config_path of transfers',
      /^ok .*certs\.d/,
    ],
    [
      'a different config_path for the transfer service',
      transfer('/a'),
      'config_path of transfers',
      /^CONFIG_PATH_UNCERTAIN .* \/a,/,
    ],
    ['layers that are kept', '', 'unpacked layers', /^ok /],
    [
      'layers that are discarded',
      "[plugins.'io.containerd.cri.v1.images']\ndiscard_unpacked_layers = true\n",
      'unpacked layers',
      /^LAYERS_DISCARDED .* \/etc\/containerd\/config\.toml:.*starling configure --containerd/,
    ],
    ['a disabled CRI plugin', 'disabled_plugins = ["cri"]\n', 'CRI', /^CRI_DISABLED /],
    [
      'a snapshotter that downloads no layers',
      "version = 3\n[plugins.'io.containerd.cri.v1.images']\nsnapshotter = 'own'\n[proxy_plugins.own]\ntype = 'snapshot'\n",
      'snapshotter',
      /^LAZY_SNAPSHOTTER own /,
    ],
  ] as const) {
    it(title, () => assert.match(verdicts(config)[what] ?? '', expected))
  }

  for (const [title, text, expected] of [
    ['includes the base', '{{ template "base" . }}\n[x]\n', /^ok/],
    ['has the right path', `config_path = "${certsDir}"\n`, /^ok/],
    ['lets K3s fill the path in', '  config_path = "{{ .NodeConfig.Containerd.Registry }}"\n', /^ok/],
    [
      'has another path',
      '{{ template "base" . }}\n  config_path = "/a" # mine\n',
      /^CONFIG_PATH_WRONG .* \/a,/,
    ],
    ['has neither the base nor a path', '[plugins]\n', /^CONFIG_PATH_WRONG .*template "base"/],
    ['discards layers', '{{- template "base" . -}}\ndiscard_unpacked_layers = true\n', /^LAYERS_DISCARDED /],
    ['discards layers only in a comment', '{{template "base" .}}\n# discard_unpacked_layers = true\n', /^ok/],
  ] as const) {
    it(`a template that ${title}`, () => assert.match(verdicts('', text).template ?? '', expected))
  }

  it('prefers the K3s and RKE2 files for their socket', () => {
    const [first] = containerdConfigFiles('/run/containerd/containerd.sock')
    assert.equal(first, '/etc/containerd/config.toml')
    assert.match(containerdConfigFiles('/run/k3s/containerd/containerd.sock')[0] ?? '', /rancher\/k3s/)
  })

  it('reads only the version 3 template if it exists', async () => {
    await using folder = await tempFolder('tm')
    const config = join(folder.path, 'config.toml')
    assert.deepEqual(await readTemplates(config), [])
    for (const name of ['config.toml.tmpl', 'config-v3.toml.tmpl']) {
      await writeFile(join(folder.path, name), '{{ template "base" . }}\n')
      const read = await readTemplates(config)
      assert.deepEqual(
        read.map(({ file, usesBase }) => [file, usesBase]),
        [[join(folder.path, name), true]],
      )
    }
  })
})
