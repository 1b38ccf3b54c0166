import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import {
  discardedIn,
  readContainerdFiles,
  readExistingFiles,
} from '../../../lib/adapters/containerd-config/containerd-config.ts'
import { plainFile } from '../../../lib/adapters/containerd-config/containerd-files.ts'
import { dropInDirOf } from '../../../lib/adapters/containerd-config/running-containerd.ts'
import { tempFolder } from '../../support/temp-folder.ts'

describe("containerd's configuration", () => {
  for (const [version, discard] of [
    [1, '[plugins.cri.containerd]'],
    [2, `[plugins."io.containerd.grpc.v1.cri".containerd]`],
    [3, `[plugins.'io.containerd.cri.v1.images']`],
  ] as const) {
    it(`detects discard_unpacked_layers in version ${version}, where the last drop-in wins`, async () => {
      await using folder = await tempFolder('cri')
      const file = join(folder.path, 'config.toml')
      const dropIn = join(folder.path, 'conf.d', '1.toml')
      await mkdir(join(folder.path, 'conf.d'))
      await writeFile(file, `version = ${version}\nimports = ["conf.d/*.toml"]\n`)
      await writeFile(dropIn, `${discard}\ndiscard_unpacked_layers = true\n`)
      assert.equal(discardedIn(await readContainerdFiles(file)), dropIn)
      await writeFile(join(folder.path, 'conf.d', '2.toml'), `${discard}\ndiscard_unpacked_layers = false\n`)
      assert.equal(discardedIn(await readContainerdFiles(file)), undefined)
    })
  }

  for (const [[major, minor, patch], main, isLoaded] of [
    [[2, 4, 4], 'version = 3', true],
    [[2, 4, 4], undefined, true],
    [[2, 4, 4], 'imports = []', false],
    [[2, 4, 4], 'imports = ["other/*.toml"]', false],
    [[2, 4, 3], 'version = 3', false],
    [[2, 3, 9], 'version = 3', true],
    [[2, 3, 8], undefined, false],
    [[2, 2, 10], 'version = 3', false],
    [[1, 7, 36], 'version = 2', false],
    [[2, 5, 0], 'version = 4', true],
    [[3, 0, 0], 'version = 4', true],
  ] as const)
    it(`${isLoaded ? 'includes' : 'excludes'} conf.d on ${major}.${minor}.${patch} with ${main ?? 'no main file'}`, async () => {
      await using root = await tempFolder('cri')
      const locate = (path: string) => join(root.path, path)
      const [dropIn, options] = [
        '/etc/containerd/conf.d/1.toml',
        { dropInDir: dropInDirOf([major, minor], patch), locate },
      ]
      await mkdir(locate('/etc/containerd/conf.d'), { recursive: true })
      assert.deepEqual(await readExistingFiles(plainFile, options), [])
      if (main !== undefined) await writeFile(locate(plainFile), main)
      await writeFile(
        locate(dropIn),
        "[plugins.'io.containerd.cri.v1.images']\ndiscard_unpacked_layers = true",
      )
      assert.equal(discardedIn(await readExistingFiles(plainFile, options)), isLoaded ? dropIn : undefined)
      assert.deepEqual(await readExistingFiles('/etc/k0s/containerd.toml', options), [])
    })

  it('reports an invalid or missing file in one line', async () => {
    await using folder = await tempFolder('cri')
    const file = join(folder.path, 'config.toml')
    await assert.rejects(readContainerdFiles(file), /config\.toml cannot be read \(ENOENT\); [^\n]*$/)
    await writeFile(file, 'version = 2\n{{ template "base" . }}\n')
    await assert.rejects(readContainerdFiles(file), /config\.toml:2:\d+: invalid TOML \([^\n]*$/)
  })
})
