import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, stat, utimes, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { parse as parseYaml } from 'yaml'
import type { ConfigText } from '../../../lib/adapters/containerd-config/containerd-config.ts'
import { k0sFile, talosFile } from '../../../lib/adapters/containerd-config/containerd-files.ts'
import { containerdEdits } from '../../../lib/adapters/containerd-config/containerd-fix.ts'
import { containerdLines } from '../../../lib/adapters/containerd-config/containerd-results.ts'
import {
  type ContainerdVersion,
  type Table,
  table,
} from '../../../lib/adapters/containerd-config/cri-settings.ts'
import { tomlTable } from '../../../lib/adapters/containerd-config/toml-edit.ts'
import { containerdEditsText } from '../../../lib/tools/cli/installer/containerd-text.ts'
import type { NodeInspection } from '../../../lib/tools/cluster-installer/plan/facts.ts'
import { runOrFail } from '../../support/processes.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const plainFile = '/etc/containerd/config.toml'
const plainDir = '/etc/containerd/certs.d'
const [old, images] = ['[plugins."io.containerd.grpc.v1.cri"', '[plugins."io.containerd.cri.v1.images"']
const twoDirs = `config_path = "${plainDir}:/etc/docker/certs.d"`
const runtime = `${old}.containerd.runtimes.runc]\nruntime_type = "io.containerd.runc.v2"`

interface Platform {
  readonly versions: readonly ContainerdVersion[]
  /** The settings of the platform's own files that affect pulls. */
  readonly files: Readonly<Record<string, string>>
  readonly certsDir?: string
  readonly edited?: string
}

const all: readonly ContainerdVersion[] = [
  [1, 7],
  [2, 1],
  [2, 3],
]
const platforms: Readonly<Record<string, Platform>> = {
  // kubernetes-sigs/kind, images/base/files/etc/containerd/config.toml
  kind: {
    versions: all,
    files: { [plainFile]: `version = 2\n${old}.containerd]\ndiscard_unpacked_layers = true\n${runtime}` },
  },
  'kubeadm without a file': { versions: all, files: {} },
  'kubeadm with the defaults of containerd 1.7': {
    versions: all,
    files: { [plainFile]: `version = 2\n${old}.registry]\nconfig_path = ""\n${runtime}` },
  },
  'kubeadm with the defaults of containerd 2.3': {
    versions: [[2, 3]],
    files: {
      [plainFile]: `version = 4\nimports = ["/etc/containerd/conf.d/*.toml"]\n${images}.registry]\n${twoDirs}`,
    },
    edited: '/etc/containerd/conf.d/zz-starling.toml',
  },
  // awslabs/amazon-eks-ami, nodeadm/internal/containerd/config2.template.toml
  EKS: {
    versions: all.slice(1),
    files: {
      [plainFile]: `version = 3\n${images}]\ndiscard_unpacked_layers = true\n${images}.registry]\n${twoDirs}`,
    },
  },
  // siderolabs/talos, hack/cri-plugin.part
  Talos: {
    versions: [[2, 3]],
    files: {
      [talosFile]: `version = 4\n${images}]\ndiscard_unpacked_layers = true\nuse_local_image_pull = true\n${images}.registry]\nconfig_path = "/etc/cri/conf.d/hosts"`,
    },
    certsDir: '/etc/cri/conf.d/hosts',
    edited: '/etc/cri/conf.d/20-customization.part',
  },
  // k0sproject/k0s, pkg/component/worker/containerd/configurer.go and docs/runtime.md
  'k0s with containerd 1.7': {
    versions: [[1, 7]],
    files: { [k0sFile]: 'version = 2', '/run/k0s/containerd-cri.toml': `version = 2\n${runtime}` },
    certsDir: '/etc/k0s/containerd.d/certs.d',
    edited: '/etc/k0s/containerd.d/starling.toml',
  },
  'k0s with containerd 2': {
    versions: all.slice(1),
    files: { [k0sFile]: 'version = 3' },
    certsDir: '/etc/k0s/containerd.d/certs.d',
    edited: '/etc/k0s/containerd.d/starling.toml',
  },
}

const fileOf = (path: string, text: string): ConfigText => ({ path, text, content: tomlTable(text) })

/** Sets the keys of `from`, as an operator would. */
function pasted(into: Table, from: Table): Table {
  const changed = Object.entries(from).map(([key, value]) => [
    key,
    typeof value === 'object' ? pasted(table(into[key]), table(value)) : value,
  ])
  return { ...into, ...Object.fromEntries(changed) }
}

describe('the edits for the default configuration of', () => {
  for (const [name, { versions, files: texts, certsDir = plainDir, edited = plainFile }] of Object.entries(
    platforms,
  ))
    it(`${name} leave no finding for a second run`, () => {
      for (const version of versions) {
        const files = Object.entries(texts).map((entry) => fileOf(...entry))
        const edits = containerdEdits(files, files[0]?.path ?? plainFile, version, certsDir)
        assert.deepEqual(
          edits.map(({ file }) => file),
          [edited],
        )
        const added = fileOf(edited, edits[0]?.lines.join('\n') ?? '')
        const after = files.some(({ path }) => path === edited)
          ? files.map((file) => ({ ...file, content: pasted(file.content, added.content) }))
          : [...files, added]
        const lines = containerdLines({ files: after, version, templates: [], certsDir, place: 'pod' })
        assert.deepEqual(
          lines.filter(({ verdict }) => verdict !== 'ok'),
          [],
          version.join('.'),
        )
      }
    })
})

it('a platform that configures its own mirrors gets only the edit for its layers', () => {
  const files = [fileOf(plainFile, platforms.kind?.files[plainFile] ?? '')]
  assert.deepEqual(containerdEdits(files, plainFile, [2, 1], undefined)[0]?.lines, [
    `${old}.containerd]`,
    '  discard_unpacked_layers = false',
  ])
})

it('conflicting mirrors do not hide the other edits, which quote nothing from the file', () => {
  const text = `${platforms.kind?.files[plainFile]}\n${old}.registry.mirrors."a.test"]\nendpoint = ["https://u:hunter2@b.test"]`
  const lines =
    containerdEdits([fileOf(plainFile, text)], plainFile, [1, 7], plainDir)[0]?.lines.join('\n') ?? ''
  assert.match(lines, /discard_unpacked_layers = false.*config_path = /s)
  assert.doesNotMatch(lines, /hunter2/)
})

it('the printed steps list the sections that conflict with config_path before its line', () => {
  for (const [section, version] of [
    [`${old}.registry.mirrors."a.test"]`, [1, 7]],
    [`${old}.registry.mirrors."a.test"]`, [2, 3]],
    [`${old}.registry.configs."a.test".tls]`, [1, 7]],
  ] as const) {
    const files = [fileOf(plainFile, `version = 2\n${runtime}\n${section}\nx = 1`)]
    const inspection = { containerdEdits: containerdEdits(files, plainFile, version, plainDir) }
    const text = containerdEditsText(new Map([['a', inspection as unknown as NodeInspection]]), 'containerd')
    const [removal, edit] = [text.indexOf(section), text.indexOf('config_path = ')]
    assert.ok(removal >= 0 && removal < edit, text)
  }
})

describe('the printed steps for k0s', () => {
  const inspect = (version: number, certsDir = '/certs.d') => {
    const files = [fileOf('/etc/k0s/containerd.toml', `version = ${version}`)]
    const edits = containerdEdits(files, '/etc/k0s/containerd.toml', [2, 1], certsDir)
    return { containerdEdits: edits, paths: { certsDir } } as unknown as NodeInspection
  }
  const textFor = (...nodes: NodeInspection[]) =>
    containerdEditsText(new Map(nodes.map((node, index) => [`node-${index}`, node])), 'k0s')
  const entryFor = (...nodes: NodeInspection[]) => /^files:.*/ms.exec(textFor(...nodes))?.[0]

  it('name the directory to create, in printable text', () => {
    const text = textFor(inspect(3))
    assert.match(text, /^Also create the directory \/certs\.d /m)
    assert.doesNotMatch(text, /[^\n -~]/)
  })

  it("include k0sctl's entry only if all nodes need the same file", () => {
    assert.notEqual(entryFor(inspect(3), inspect(3)), undefined)
    assert.equal(entryFor(inspect(2), inspect(3)), undefined)
  })

  it('let k0sctl write to the watched directory only if the drop-in differs', async () => {
    await using root = await tempFolder('k0sctl')
    const node = inspect(3, "/etc/k0s/containerd.d/it's certs.d")
    const dropIn = join(root.path, '/etc/k0s/containerd.d/starling.toml')
    const { files, hooks } = parseYaml(
      entryFor(node)?.replaceAll(/(?<!")\/etc\//g, `${root.path}/etc/`) ?? '',
    )
    const apply = async () => {
      for (const { dst, data } of files) {
        await mkdir(dirname(dst), { recursive: true })
        await writeFile(dst, data)
      }
      for (const command of hooks.apply.before) await runOrFail('sh', ['-c', `sudo() { "$@"; }; ${command}`])
    }
    const wanted = `${node.containerdEdits?.[0]?.lines.join('\n')}\n`
    assert.match(wanted, /^ *config_path = "\/etc\/k0s\/containerd\.d\/it's certs\.d"$/m)
    await apply()
    assert.equal(await readFile(dropIn, 'utf8'), wanted)
    assert.deepEqual((await readdir(dirname(dropIn))).sort(), ["it's certs.d", 'starling.toml'])

    await utimes(dropIn, 0, 0)
    await apply()
    assert.equal((await stat(dropIn)).mtimeMs, 0)

    await writeFile(dropIn, 'version = 2')
    await apply()
    assert.equal(await readFile(dropIn, 'utf8'), wanted)
  })
})

describe('with retainLayers', () => {
  for (const [name, version, needsPath] of [
    ['EKS', [2, 1], false],
    ['EKS', [2, 3], false],
    ['Talos', [2, 3], false],
    ['kind', [2, 2], false],
    ['kind', [2, 1], true],
    ['kind', [1, 7], true],
  ] as const)
    it(`${name} with containerd ${version.join('.')} needs ${needsPath ? 'only config_path' : 'no change'}`, () => {
      const { files: texts, certsDir = plainDir } = platforms[name] ?? assert.fail()
      const files = Object.entries(texts).map((entry) => fileOf(...entry))
      const found = containerdLines({
        files,
        version,
        templates: [],
        certsDir,
        place: 'pod',
        retainLayers: true,
      })
      assert.deepEqual(
        found.flatMap(({ code }) => code ?? []),
        needsPath ? ['CONFIG_PATH_WRONG'] : [],
      )
      assert.deepEqual(
        containerdEdits(files, files[0]?.path ?? '', version, certsDir, true).flatMap(({ lines }) => lines),
        needsPath ? [`${old}.registry]`, `  config_path = "${plainDir}"`] : [],
      )
    })
})

it('the advice on discarded layers never disables a config_path with two directories', () => {
  const files = [fileOf(plainFile, platforms.EKS?.files[plainFile] ?? '')]
  const lines = containerdLines({ files, version: [2, 3], templates: [], certsDir: plainDir, place: 'pod' })
  assert.deepEqual(
    lines.flatMap(({ code }) => code ?? []),
    ['LAYERS_DISCARDED'],
  )
  assert.doesNotMatch(JSON.stringify(lines), /discard_unpacked_layers = false/)
})
