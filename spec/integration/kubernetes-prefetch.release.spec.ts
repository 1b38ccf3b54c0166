import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, inStarling, starlingOn, starlingPodOn } from '../support/kube/chart.ts'
import { nodeImage, sleepingImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { buildImage } from '../support/oci-image.ts'
import {
  privateHost,
  publicNodeImage,
  type RolloutCluster,
  startRolloutCluster,
} from './kubernetes/rolling-updates.ts'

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

  const kubectl = (...args: string[]) => lab.cluster.control.kubectl(...args)

  /** Waits until the nodes hold no prefetch, and checks that no pull has failed. Returns the wait in seconds. */
  async function nothingLeft(nodes: readonly KubeMachine[] = lab.cluster.machines): Promise<number> {
    const startedMs = performance.now()
    for (const node of nodes) await eventually(async () => (await leasesOn(node)).length === 0, waiting)
    const seconds = Math.round((performance.now() - startedMs) / 1000)
    for (const node of nodes) {
      const lists = await node.type('sh', '-c', 'ctr -n k8s.io snapshots ls && ctr -n k8s.io content active')
      assert.doesNotMatch(lists, /starling-prefetch/)
    }
    const failures = await lab.cluster.control.get('events?fieldSelector=reason=Failed')
    assert.doesNotMatch(JSON.stringify(failures), /ErrImagePull/)
    return seconds
  }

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

  it('skips a single replica, and drops the prefetches of Deployments that have moved', async (t) => {
    const counts = [1, 2, 3]
    for (const version of [0, 1, 2]) {
      for (const replicas of counts) {
        const image = await push(`team/web-${replicas}`, `web ${replicas} ${version}`)
        // The default strategy and placement.
        const pod = { containers: [{ name: 'web', image }], affinity: undefined }
        await lab.deploy('Deployment', `web-${replicas}`, pod, {
          replicas,
          strategy: undefined,
          minReadySeconds: version && 10,
        })
      }
      for (const replicas of counts) await lab.rolledOut('Deployment', `web-${replicas}`)
      const seconds = await nothingLeft()
      t.diagnostic(`released ${seconds} s after the rollouts`)
      assert.ok(seconds <= 60, `${seconds} s`)
    }
    const released = await lab.logged('released a prefetch')
    for (const replicas of counts) {
      const own = released.filter(({ image }) => String(image).includes(`/web-${replicas}@`))
      t.diagnostic(
        `${replicas} replicas: ${own.map(({ outcome, cause }) => `${outcome} (${cause})`).join(', ')}`,
      )
      assert.equal(own.length > 0, replicas > 1)
    }
    await kubectl('delete', 'deployments', '--all')
  })

  it('drops the prefetch of a drained node', async (t) => {
    const update = (image: string, partition: number) =>
      lab.deploy(
        'StatefulSet',
        'queue',
        { containers: [{ name: 'queue', image }] },
        { updateStrategy: { rollingUpdate: { partition } } },
      )
    await update(await push('team/queue', 'queue 1'), 0)
    await lab.rolledOut('StatefulSet', 'queue')
    const image = await push('team/queue', 'queue 2')
    await update(image, 2)
    await arePrefetched(image)
    const name = (await lab.podsOf('queue'))[0]?.spec.nodeName ?? assert.fail()
    await kubectl('drain', name, '--ignore-daemonsets')
    const seconds = await nothingLeft(lab.cluster.machines.filter((node) => node.name === name))
    t.diagnostic(`released ${seconds} s after the drain`)
    assert.ok(seconds <= 60, `${seconds} s`)
    assert.equal((await Promise.all(lab.cluster.machines.map(leasesOn))).flat().length, 1)
    await kubectl('uncordon', name)
    await update(image, 0)
    await lab.rolledOut('StatefulSet', 'queue')
    await nothingLeft()
    await kubectl('delete', 'statefulset/queue')
  })

  it('covers an update of Starling itself', async () => {
    const layers = [{ sizeBytes: 200_000 }]
    const next = await buildImage({
      seed: 'next',
      base: await nodeImage(),
      layers,
      env: ['PATH=/usr/bin:/bin'],
    })
    await lab.cluster.registry.store('mirror/node', '2', next)
    const daemonSet = [...inStarling, 'daemonset/starling']
    const updateBy = (type: string) =>
      kubectl('patch', ...daemonSet, '-p', JSON.stringify({ spec: { updateStrategy: { type } } }))
    await updateBy('OnDelete')
    await kubectl('set', 'image', ...daemonSet, `*=${publicNodeImage.replace(/1$/, '2')}`)
    await kubectl(
      'delete',
      ...inStarling,
      await starlingPodOn(lab.cluster, lab.cluster.machines[0] ?? assert.fail()),
    )
    await allShare(lab.cluster)
    await arePrefetched(publicNodeImage.replace(/:1$/, `@${next.root.digest}`))
    await updateBy('RollingUpdate')
    await kubectl('rollout', 'status', ...daemonSet, '--timeout=110s')
    await allShare(lab.cluster)
    await nothingLeft()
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
