// A tag that a node's distribution loads from a bundle, with containerd's own importer and the labels of k0s and K3s.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { skippedWithoutContainers } from '../support/container-probe.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { skipWithout } from '../support/requirements.ts'
import { skipLab } from './containerd-lab.ts'
import { localId, name, nameOf, startImportLab } from './import-lab.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 250 }
const sandboxImage = 'images.test/sandbox:1'
const bundle = '/var/lib/k0s/images/apps.tar'
const pin = 'io.cri-containerd.pinned'

/** Its CRI does not report the name in a pod's specification. */
const older = (await containerdReleases()).filter(({ series }) => series === '1.7')

for (const release of [undefined, ...older])
  it(`import refuses a bundle's tag until it is released, and status reports a container of the old build, with containerd ${release?.series ?? 'at its newest'}`, {
    skip: release?.skip || skipLab || skipWithout('runc', 'containerd-shim-runc-v2', 'ldd', 'sleep'),
  }, async (test) => {
    await using undo = new AsyncDisposableStack()
    const { lab, dir, kubectl, archive, succeed } = await startImportLab(undo, {
      nodes: 2,
      smallNodes: [],
      sandboxImage,
      releaseOf: () => release,
    })
    const node = lab.node(1)
    const label = (...labels: string[]) => node.containerd.ctr('images', 'label', name, ...labels)
    const [old, next] = [await archive('old'), await archive('next')]
    await lab.import(1, name, old.image)

    for (const [key, value, place] of [
      ['io.k0sproject.ocibundle-paths', JSON.stringify({ [bundle]: '2026-01-01T00:00:00Z' }), bundle],
      ['io.cattle.k3s.pinned', 'pinned', '/var/lib/rancher/k3s/agent/images'],
    ]) {
      await label(`${key}=${value}`, `${pin}=pinned`)
      const { code, stderr } = await kubectl.plugin('import', next.file, '--node', nameOf(lab.node(0)))
      assert.notEqual(code, 0)
      assert.match(stderr, new RegExp(`${nameOf(node)} .*${place}`))
      assert.equal(await localId(node), old.image.config.digest)
      await label(`${key}=`, `${pin}=`)
    }
    await succeed('import', next.file)
    if (await skippedWithoutContainers(test, node.containerd, dir)) return

    await lab.import(1, sandboxImage, await sleepingImage('sandbox'))
    const cri = undo.use(openCri(node.containerd.socket))
    const sandbox = await eventually(() => cri.runSandbox('sandbox', join(dir, 'logs')), waiting)
    undo.defer(() => cri.removeSandbox(sandbox))
    const create = async (pod: string) =>
      cri.createContainer(sandbox, pod, pod, { image: (await localId(node)) ?? '', userSpecifiedImage: name })
    const reportedPodsBecome = (expected: string) =>
      eventually(async () => {
        const { problemDetails } = await node.starling.ops<StatusView>('status')
        const pods = problemDetails.flatMap(({ code, pods = [] }) =>
          code === 'CONTAINER_OUTDATED' ? pods : [],
        )
        return assert.equal(pods.map((pod) => pod.name).join(), expected) ?? true
      }, waiting)

    const earlier = await create('earlier')
    await succeed('import', (await archive('last')).file)
    await create('later')
    await reportedPodsBecome('earlier')
    await cri.removeContainer(earlier)
    await reportedPodsBecome('')
  })
