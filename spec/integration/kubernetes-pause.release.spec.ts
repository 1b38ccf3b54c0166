import assert from 'node:assert/strict'
import { describe } from 'node:test'
import { lastVersion } from '../support/released.ts'
import { kept, nextVersion, skip, useLab } from './kubernetes/release-lab.ts'

describe('the life of a release', { skip }, () => {
  const step = useLab('helm')

  step('upgrades the last release, and rolls back to it', async ({ plugin, assertRuns }) => {
    await plugin('install')
    await assertRuns(nextVersion)
    await plugin('rollback')
    await assertRuns(lastVersion)
  })

  step('upgrades again', async ({ plugin, assertRuns }) => {
    await plugin('install')
    await assertRuns(nextVersion)
    await plugin(`spread ${kept} --pin 1h`)
  })

  for (let change = 1; change <= 12; change++)
    step(`predicts whether change ${change} restarts the pods`, async ({ plugin, pods }) => {
      const restarts = change === 1
      const earlier = await pods()
      const setting = restarts
        ? 'resources.limits.memory=600Mi'
        : `config.transfer.upload.rate=${change}0MiB/s`
      const plan = await plugin(`install --set ${setting}`)
      assert.deepEqual(
        [/^pods:.*restart/m.test(plan), (await pods()) !== earlier],
        [restarts, restarts],
        plan,
      )
    })

  step('pauses without Helm, and keeps the values', async ({ withoutHelm, values, assertPaused }) => {
    const earlier = await values()
    assert.doesNotMatch(await withoutHelm('pause'), /warning/)
    await assertPaused()
    assert.deepEqual(await values(), earlier)
  })

  step('resumes', async ({ withoutHelm, assertRuns }) => {
    await withoutHelm('resume')
    await assertRuns(nextVersion)
  })

  step('rolls back while paused, and shows the lost settings', async ({ plugin, values, assertPaused }) => {
    await plugin('pause')
    assert.match(await plugin('rollback'), /upload\.rate: "120MiB\/s".*limits\.memory: "600Mi"/s)
    await assertPaused()
    const { program, resources } = await values()
    assert.deepEqual([program.version, resources], [lastVersion, undefined])
  })

  step('stays paused in an upgrade', async ({ plugin, values, assertPaused }) => {
    await plugin('install')
    await assertPaused()
    const { program, paused, nodeSelector } = await values()
    assert.deepEqual([program.version, paused, nodeSelector], [nextVersion, undefined, undefined])
  })

  step(
    'uninstalls while paused',
    async ({ plugin, onNodes }) => {
      await plugin('pause')
      assert.match(String(await onNodes('ctr -n k8s.io images ls -q')), /starling-pin@/)
      await plugin('uninstall')
    },
    'deleted',
  )
})
