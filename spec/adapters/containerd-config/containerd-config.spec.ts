import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import {
  discardedIn,
  readContainerdFiles,
} from '../../../lib/adapters/containerd-config/containerd-config.ts'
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

  it('reports an invalid or missing file in one line', async () => {
    await using folder = await tempFolder('cri')
    const file = join(folder.path, 'config.toml')
    await assert.rejects(readContainerdFiles(file), /config\.toml cannot be read \(ENOENT\); [^\n]*$/)
    await writeFile(file, 'version = 2\n{{ template "base" . }}\n')
    await assert.rejects(readContainerdFiles(file), /config\.toml:2:\d+: invalid TOML \([^\n]*$/)
  })
})
