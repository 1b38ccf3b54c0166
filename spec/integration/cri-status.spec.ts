import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { criSettings } from '../../lib/adapters/containerd-config/cri-settings.ts'
import { askCriSettings } from '../../lib/adapters/containerd-config/cri-status.ts'
import { parseContainerdVersion } from '../../lib/adapters/containerd-config/running-containerd.ts'
import { containerdAvailable, startContainerd } from '../support/containerd.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { tempFolder } from '../support/temp-folder.ts'

const skip = containerdAvailable() ?? false

describe('the CRI status of a running containerd', { skip }, async () => {
  for (const release of skip === false ? await containerdReleases() : []) {
    const version = parseContainerdVersion(release.version ?? '') ?? [0, 0]
    const what = version[0] < 2 ? 'includes its config_path' : 'omits its config_path'
    it(`with ${release.series} ${what}`, { skip: release.skip }, async () => {
      await using undo = new AsyncDisposableStack()
      const dir = undo.use(await tempFolder('cs')).path
      const certsDir = join(dir, 'certs.d')
      const containerd = await startContainerd({ dir: join(dir, 'cd'), release, cri: { certsDir } })
      undo.defer(() => containerd.kill())
      const told = await askCriSettings(containerd.socket)
      const found = told === undefined ? undefined : criSettings([told], version).configPath
      assert.equal(found, version[0] < 2 ? certsDir : undefined)
    })
  }
})
