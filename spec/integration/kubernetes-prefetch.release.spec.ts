import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { starlingOn } from '../support/kube/chart.ts'
import { sleepingImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { privateHost, type RolloutCluster, startRolloutCluster } from './kubernetes/rolling-updates.ts'

const programs = await findKubernetes()
const waiting = { timeoutMs: 120_000, intervalMs: 1000 }

describe('prefetch with real kubelets', { skip: 'missing' in programs && programs.missing }, () => {
  const undo = new AsyncDisposableStack()
  let lab: RolloutCluster
  const leasesOn = async (node: KubeMachine) =>
    (await node.type('ctr', '-n', 'k8s.io', 'leases', 'ls', '-q')).match(/starling-prefetch/g) ?? []

  async function push(repository: string, seed: string): Promise<string> {
    const image = await sleepingImage(seed, 200_000)
    await lab.registry.store(repository, 'main', image)
    return `${privateHost}/${repository}@${image.root.digest}`
  }

  const deploy = (init: string, partition: number, restart = '') =>
    lab.deploy(
      'StatefulSet',
      'db',
      {
        initContainers: [{ name: 'init', image: init, command: ['/sleep', '0'] }],
        containers: [
          {
            name: 'db',
            image: `${privateHost}/team/db:main`,
            imagePullPolicy: 'Always',
            env: [{ name: 'RESTART', value: restart }],
          },
        ],
      },
      { updateStrategy: { rollingUpdate: { partition } } },
    )

  /** Waits until the two nodes with outdated pods have unpacked exactly these images. */
  const arePrefetched = (...references: string[]) =>
    eventually(async () => {
      const views = await Promise.all(
        lab.cluster.machines.map((node) => starlingOn<StatusView>(lab.cluster, node, 'status')),
      )
      const ready = views.flatMap(({ prefetches = [] }) =>
        prefetches.flatMap(({ state, reference }) => (state === 'ready' ? reference : [])),
      )
      assert.deepEqual(ready.sort(), [...references, ...references].sort())
      return true
    }, waiting)

  before(async () => {
    if ('missing' in programs) return
    lab = await startRolloutCluster(programs, undo)
    await lab.install(true)
  })
  after(() => undo.disposeAsync())

  it('may list pods, but neither read Secrets nor write', async () => {
    const as = '--as=system:serviceaccount:starling:starling'
    const rules = await lab.cluster.control.kubectl('auth', 'can-i', '--list', as)
    assert.match(rules, /^pods .*\[list\]/m)
    assert.doesNotMatch(rules, /secrets|update|patch|delete/)
  })

  it('covers an init container by digest and a moved tag, a rollback, and uninstall', async () => {
    const [firstInit] = [await push('team/init', 'init 1'), await push('team/db', 'db 1')]
    await deploy(firstInit, 0)
    await lab.rolledOut('StatefulSet', 'db')
    const [init, db] = [await push('team/init', 'init 2'), await push('team/db', 'db 2')]
    await deploy(init, 2, 'moved')
    await arePrefetched(init, db)
    await deploy(init, 0, 'moved')
    await eventually(async () => (await lab.released('used')) === 4, waiting)
    await lab.rolledOut('StatefulSet', 'db')

    // The kubelets have collected the old image by the time of the rollback.
    const [, digest] = firstInit.split('@')
    const remove = `ctr -n k8s.io images rm --sync $(ctr -n k8s.io images ls -q target.digest==${digest})`
    for (const node of lab.cluster.machines) await node.type('sh', '-c', remove)
    await deploy(firstInit, 2)
    await arePrefetched(firstInit)

    assert.equal((await Promise.all(lab.cluster.machines.map(leasesOn))).flat().length, 2)
    await lab.shell('kubectl starling uninstall --yes')
    assert.deepEqual((await Promise.all(lab.cluster.machines.map(leasesOn))).flat(), [])
  })
})
