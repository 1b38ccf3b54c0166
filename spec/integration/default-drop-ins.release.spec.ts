import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { describe, it } from 'node:test'
import { readExistingFiles } from '../../lib/adapters/containerd-config/containerd-config.ts'
import { plainFile } from '../../lib/adapters/containerd-config/containerd-files.ts'
import { settingLines } from '../../lib/adapters/containerd-config/containerd-plan.ts'
import { criPlugins, criSettings } from '../../lib/adapters/containerd-config/cri-settings.ts'
import { readsFolder } from '../../lib/adapters/containerd-config/registry-advice.ts'
import { dropInDirOf } from '../../lib/adapters/containerd-config/running-containerd.ts'
import { containerdAvailable } from '../support/containerd.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { effectOf } from './containerd-effect.ts'

const etc = dirname(plainFile)
const skip = containerdAvailable() ?? (!existsSync(etc) && `needs the directory ${etc}`)

describe("a drop-in in containerd's conf.d has the effect that Starling predicts", { skip }, async () => {
  for (const release of skip ? [] : await containerdReleases())
    for (const imports of [undefined, '', 'imports = []', `imports = ["${etc}/conf.d/*.toml"]`]) {
      const title = imports === undefined ? 'no main file' : imports || 'no imports'
      it(`with containerd ${release.series} and ${title}`, { skip: release.skip }, async () => {
        const [major = 0, minor = 0, patch] = release.version?.split('.').map(Number) ?? []
        const [header, plugin] =
          major < 2 ? ['version = 2', criPlugins.old] : ['version = 3', criPlugins.images]
        let isPredicted: boolean | undefined
        async function prepare(file: string, certsDir: string): Promise<void> {
          const locate = (path: string) => path.replace(etc, dirname(file))
          const dir = locate(join(etc, 'conf.d'))
          await mkdir(dir)
          await writeFile(join(dir, '1.toml'), [header, ...settingLines(plugin, certsDir, false)].join('\n'))
          if (imports === undefined) await rm(file)
          const dropInDir = dropInDirOf([major, minor], patch)
          const files = await readExistingFiles(plainFile, { dropInDir, locate })
          isPredicted = readsFolder(criSettings(files, [major, minor]), certsDir)
        }
        const { pull } = await effectOf(release, `${header}\n${imports ?? ''}\n`, prepare, true)
        assert.equal(pull, isPredicted ? 'asks the mirror' : 'passes the mirror by')
      })
    }
})
