import assert from 'node:assert/strict'
import { describe } from 'node:test'
import { eventually } from '../support/eventually.ts'
import { nextVersion, skip, useLab, waiting } from './kubernetes/release-lab.ts'

for (const helm of ['helm', 'helm3'] as const)
  describe(`a pause beside upgrades with Helm ${helm === 'helm' ? 4 : 3}`, { skip }, () => {
    const step = useLab(helm)

    step(
      'pauses the last release, and stays paused in an installation',
      async ({ plugin, withoutHelm, assertPaused }) => {
        await withoutHelm('pause')
        await assertPaused()
        assert.doesNotMatch(await plugin('install'), /CHANGED_OUTSIDE_HELM/)
        await assertPaused()
      },
    )

    step('stays paused in an upgrade that changes the node selector', async (lab) => {
      await lab.helmUpgrade("--set-string 'nodeSelector.kubernetes\\.io/arch=amd64'")
      await lab.assertPaused()
      assert.doesNotMatch(await lab.withoutHelm('resume'), /warning/)
      await lab.assertRuns(nextVersion)
    })

    step('ends a pause of the chart value, and leaves Helm no conflict', async (lab) => {
      assert.doesNotMatch(await lab.plugin('install --set paused=true'), /POD_/)
      await lab.assertPaused()
      assert.match(await lab.withoutHelm('resume'), /\[CHANGED_OUTSIDE_HELM\]/)
      await lab.helmUpgrade('')
      await eventually(async () => (await lab.pods()) === '', waiting)
      await lab.withoutHelm('resume')
      await lab.plugin('install')
      await lab.assertRuns(nextVersion)
      assert.equal((await lab.values()).paused, undefined)
    })
  })
