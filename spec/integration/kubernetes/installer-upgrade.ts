import assert from 'node:assert/strict'
import { join } from 'node:path'
import { before, describe, it } from 'node:test'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import { parseReference } from '../../../lib/base/core/reference.ts'
import { eventually } from '../../support/eventually.ts'
import { allShare, starlingOn, starlingReference, whilePulling } from '../../support/kube/chart.ts'
import { type KubeCluster, registryName } from '../../support/kube/cluster.ts'
import {
  importImage,
  nodeImage,
  nodeReference,
  pushImage,
  sleepingImage,
  starlingImage,
} from '../../support/kube/images.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { KubePrograms } from '../../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../../support/kube/workstation.ts'
import { lastVersion, releasedBin, skipWithoutReleased } from '../../support/released.ts'
import { seedRiskyImages } from './safe-defaults.ts'
import { unusualNodeTests } from './unusual-nodes.ts'

const releasedRepository = 'localhost/released'

/** Tests of the installer on plain containerd, for running nodes without a release. The registry must have `pulled`. */
export function installerUpgradeTests(
  getCluster: () => KubeCluster,
  programs: KubePrograms,
  pulled: string,
): void {
  describe('through the installer, with Helm 3', { skip: skipWithoutReleased() }, () => {
    let shell: Shell
    const values = async () => JSON.parse(await shell('helm get values starling -n starling -o json'))
    const install = `kubectl starling install --node-image ${registryName}/mirror/node`

    before(async () => {
      shell = await openWorkstation(getCluster(), { ...programs, helm: programs.helm3 })
    })

    it('names the nodes that cannot pull the image', async () => {
      assert.match(
        await failingOutput(shell, `${install} --dry-run`),
        /node-1.*mirror\/node:\d.*IMAGE_UNAVAILABLE/,
      )
    })

    it("upgrades a plain Helm release of the last version without a failed pull, keeps its values and the safe defaults, and trusts the nodes' company CA", async () => {
      const cluster = getCluster()
      const [first, second] = cluster.machines as [KubeMachine, KubeMachine]
      const bin = await releasedBin()
      await importImage(cluster.machines, `${releasedRepository}:${lastVersion}`, await starlingImage(bin))
      await shell(`helm install starling ${join(bin, '../../deploy/helm/starling')} -n starling --create-namespace \\
        --set image.repository=${releasedRepository},config.log.level=warn`)
      await cluster.registry.store('mirror/node', parseReference(nodeReference).tag ?? '', await nodeImage())
      await allShare(cluster)
      for (const node of cluster.machines)
        await node.type('cp', join(cluster.dir, 'ca.crt'), '/etc/ssl/certs/company.pem')

      const assertSafe = await seedRiskyImages(cluster, 5448)

      await whilePulling(second, pulled, async () => void (await shell(install)))
      assert.deepEqual((await values()).config, { log: { level: 'warn' } })
      await assertSafe()
      const image = `${registryName}/team/open:1`
      await pushImage(cluster.registry, 'team/open:1', await sleepingImage('open'))
      await first.pull(image)
      const isPublic = async () =>
        (await starlingOn<ImageView[]>(cluster, first, 'images')).find(({ reference }) => reference === image)
          ?.withoutRegistry?.reason === 'public'
      await eventually(isPublic, { timeoutMs: 60_000, intervalMs: 1000 })
    })

    it('installs an image from the Dockerfile where /run is no shared mount', async () => {
      await shell('helm uninstall starling -n starling --wait --cascade=foreground')
      await getCluster().machines[1]?.type('mount', '--make-private', '/run')
      await shell(`kubectl starling install --image ${starlingReference}`)
      const { program, containerd } = await values()
      assert.deepEqual([program, containerd.mountPropagation], [undefined, 'None'])
    })

    describe('and then with Helm 4', () => {
      before(async () => {
        await shell('helm uninstall starling -n starling --wait --cascade=foreground')
        await shell(`export HELM_PROGRAM=${programs.helm}`)
      })
      unusualNodeTests(getCluster, (commands) => shell(commands), `--node-image ${registryName}/mirror/node`)
    })
  })
}
