import assert from 'node:assert/strict'
import { join } from 'node:path'
import { describe } from 'node:test'
import { eventually } from '../../support/eventually.ts'
import { sleepingImage } from '../../support/kube/images.ts'
import { writeOciArchive } from '../../support/oci-files.ts'
import { lastVersion } from '../../support/released.ts'
import { certsDir, mirrorEntry, nextVersion, skip, useLab, waiting } from './release-lab.ts'

/** Pauses the pods without the plugin and the chart. */
const offPatch = (value: '"true"' | 'null') =>
  `kubectl patch daemonset starling -n starling -p '{"spec": {"template": {"spec": {"nodeSelector": {"starling/paused": ${value}}}}}}'`

/** Each version of Helm has its own spec file, because both together would exceed the timeout of one. */
export const pauseFaultTests = (helm: 'helm' | 'helm3') =>
  describe(`faults with Helm ${helm === 'helm' ? 4 : 3}`, { skip }, () => {
    const step = useLab(helm)

    step('does not warn about a patch that was undone', async ({ shell, plugin }) => {
      await shell(`${offPatch('"true"')}; ${offPatch('null')}`)
      const output = await plugin(
        "install --set 'config.blockedRegistries={blocked.test}',startupTaint=example.com/new",
      )
      assert.doesNotMatch(output, /CHANGED_OUTSIDE_HELM/)
    })

    step('names what a pause would break', async ({ cluster, plugin, withoutHelm }) => {
      const archive = join(cluster.dir, 'app.tar')
      await writeOciArchive(archive, [{ name: 'local.test/app:dev', image: await sleepingImage('app') }])
      await plugin(`import ${archive}`)
      await plugin('outage images.test --for 10m')
      assert.match(
        await withoutHelm('pause --dry-run'),
        /images\.test.*app:dev.*blocked\.test.*example\.com\/new/s,
      )
    })

    step('pauses after a rejected upgrade while the pods crash, and keeps the blocks', async (lab) => {
      await lab.failing('install --set resources.limits.memory=1Mi')
      // Each agent is killed before it can clean up, and its program is missing when it restarts.
      await lab.onNodes(`rm /var/lib/kubelet/pods/*/volumes/*empty-dir/program/bin/starling.js
        for id in $(ctr -n k8s.io containers ls -q 'labels."io.kubernetes.container.name"==starling'); do
          ctr -n k8s.io tasks kill -s KILL $id || true
        done`)
      await eventually(
        async () => (await lab.pods('status.containerStatuses[0].ready')) === 'false false',
        waiting,
      )
      for (const text of await lab.hosts()) assert.match(text, mirrorEntry)
      assert.doesNotMatch(await lab.withoutHelm('pause'), /POD_/)
      await lab.assertPaused()
      for (const text of await lab.hosts()) assert.match(text, /blocked\.test/)
    })

    step('rolls back while the pods crash, and only once', async ({ plugin, failing, assertRuns }) => {
      // The release still has the limit that Kubernetes has rejected.
      await plugin(`install --set 'resources.limits.memory=512Mi,config.node.zone=\${UNSET}'`)
      assert.match(await failing('resume'), /POD_FAILED/)
      await plugin('rollback')
      await plugin('rollback')
      await assertRuns(lastVersion)
    })

    step('treats the patch as a pause in an upgrade', async ({ shell, plugin, assertPaused, assertRuns }) => {
      await shell(offPatch('"true"'))
      await plugin('install')
      await assertPaused()
      await plugin('resume')
      await assertRuns(nextVersion)
    })

    step('rolls back running pods, and returns to a named version', async ({ plugin, assertRuns }) => {
      await plugin('rollback')
      await assertRuns(lastVersion)
      await plugin(`rollback --to ${nextVersion}`)
      await assertRuns(nextVersion)
    })

    step("finishes Helm's own rollback after the patch", async (lab) => {
      await lab.shell(`${offPatch('"true"')}; helm rollback starling -n starling || true`)
      await eventually(async () => (await lab.pods()) === '', waiting)
      await lab.plugin('rollback')
      await lab.assertPaused()
      await lab.plugin('resume')
      await lab.assertRuns(lastVersion)
    })

    step(
      'uninstalls after the patch, and fails until every node is clean',
      async (lab) => {
        await lab.shell(offPatch('"true"'))
        await eventually(async () => (await lab.pods()) === '', waiting)
        await lab.nodes[0].type('sh', '-c', `mv ${certsDir} ${certsDir}.away; touch ${certsDir}`)
        assert.match(await lab.failing('uninstall'), /^starling: node-1: .*POD_FAILED/m)
        await lab.nodes[0].type('sh', '-c', `rm ${certsDir}; mv ${certsDir}.away ${certsDir}`)
        await lab.plugin('uninstall')
      },
      'deleted',
    )
  })
