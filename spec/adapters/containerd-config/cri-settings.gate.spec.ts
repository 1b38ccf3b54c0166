import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { promisify } from 'node:util'
import { criSettings, type Table, table } from '../../../lib/adapters/containerd-config/cri-settings.ts'
import { parseContainerdVersion } from '../../../lib/adapters/containerd-config/running-containerd.ts'
import { tomlTable } from '../../../lib/adapters/containerd-config/toml-edit.ts'
import { type ContainerdRelease, containerdReleases } from '../../support/containerd-release.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const run = promisify(execFile)
const releases = process.platform === 'linux' ? await containerdReleases() : []

const registry = (plugin: string, folder: string) =>
  `[plugins."${plugin}".registry]\nconfig_path = "${folder}"\n`
const [short, old, images] = ['cri', 'io.containerd.grpc.v1.cri', 'io.containerd.cri.v1.images']
/** Sample sections in the syntax of each version. */
const sections = [
  '',
  registry(short, '/short'),
  registry(old, '/old'),
  registry(images, '/new'),
  registry(old, '/old') + registry(images, '/new'),
  registry(old, ''),
  `[plugins."${old}"]\nmax_concurrent_downloads = 7\n`,
  `[plugins."${old}".containerd]\ndiscard_unpacked_layers = true\n`,
  `[plugins."${images}"]\ndiscard_unpacked_layers = true\n`,
]
const versions = ['', 'version = 1\n', 'version = 2\n', 'version = 3\n', 'version = 4\n']

interface Case {
  readonly main: string
  /** A file that the main file imports. */
  readonly dropIn: string | undefined
}

const cases: readonly Case[] = versions.flatMap((version) =>
  sections.flatMap((section) => [
    { main: version + section, dropIn: undefined },
    ...versions.flatMap((own) => sections.map((other) => ({ main: version + section, dropIn: own + other }))),
  ]),
)

/** The effective config_path and layer setting according to a real containerd, or `refused`. */
async function realSettings(
  release: ContainerdRelease,
  dir: string,
  { main, dropIn }: Case,
): Promise<string> {
  const imports = dropIn === undefined ? '' : `imports = ["${join(dir, '*.drop')}"]\n`
  await mkdir(dir)
  await writeFile(join(dir, 'config.toml'), imports + main)
  if (dropIn !== undefined) await writeFile(join(dir, '1.drop'), dropIn)
  const program = release.binDir === undefined ? 'containerd' : join(release.binDir, 'containerd')
  const options = { maxBuffer: 2 ** 24 }
  const args = ['--config', join(dir, 'config.toml'), 'config', 'dump']
  const dumped = await run(program, args, options).catch(() => undefined)
  if (dumped === undefined) return 'refused'
  const plugins: Table = table(tomlTable(dumped.stdout).plugins)
  const cri = table(plugins[images] ?? plugins[old])
  const discards = cri.discard_unpacked_layers ?? table(cri.containerd).discard_unpacked_layers
  return settingsText(String(table(cri.registry).config_path || 'none'), discards === true)
}

const settingsText = (folder: string, discardsLayers: boolean) =>
  `${folder}, layers are ${discardsLayers ? 'thrown away' : 'kept'}`

describe('effective CRI settings', () => {
  for (const release of releases) {
    it(`match the config dump of containerd ${release.series} for all file versions`, {
      skip: release.skip,
    }, async () => {
      await using folder = await tempFolder('settings')
      const version = parseContainerdVersion(release.version ?? '') ?? [0, 0]
      // All combinations would take minutes. This sample covers each section, version and drop-in.
      const chosen = cases.filter((_, index) => index % 101 === 0)
      for (const [index, one] of chosen.entries()) {
        const files = [one.main, ...(one.dropIn === undefined ? [] : [one.dropIn])]
        const { refusal, configPath, discardsLayers } = criSettings(
          files.map((text, number) => ({ path: `${number}`, content: tomlTable(text) })),
          version,
        )
        // The dump omits the default of 2.2 and later, which containerd applies at startup.
        const single = configPath?.includes(':') === true ? undefined : configPath
        const mine = refusal === undefined ? settingsText(single ?? 'none', discardsLayers) : 'refused'
        const real = await realSettings(release, join(folder.path, `${index}`), one)
        assert.equal(mine, real, JSON.stringify(one))
      }
    })
  }
})
