import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import type { PeerView } from '../../../lib/base/core/ops-view.ts'
import { allShare, inStarling, provideStarling, starlingPodOn } from '../../support/kube/chart.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import { pushImage, sleepingImage } from '../../support/kube/images.ts'

const startupTaint = { key: 'startup-taint.cluster-autoscaler.kubernetes.io/starling', effect: 'NoSchedule' }
const gpuTaint = { key: 'nvidia.com/gpu', effect: 'NoSchedule' }

/** Tests of a release with `startupTaint`, which implies `zoneFromNode`. They add node-3, in zone b and with a GPU taint. */
export function newNodeTests(getCluster: () => KubeCluster): void {
  const kubectl = (...args: readonly string[]) => getCluster().control.kubectl(...args)
  const taints = async () => JSON.parse(await kubectl('get', 'node/node-3', '-o=jsonpath={.spec.taints}'))
  let pod: string

  it('serves a pending workload on a new node entirely from peers', async (test) => {
    const cluster = getCluster()
    const image = 'registry.test/team/scaled:1'
    await pushImage(cluster.registry, 'team/scaled:1', await sleepingImage('scaled', 5_000_000))
    await cluster.machines[0]?.pull(image)
    const spec = {
      nodeSelector: { 'topology.kubernetes.io/zone': 'b' },
      tolerations: [gpuTaint],
      containers: [{ name: 'app', image }],
    }
    await cluster.control.apply(
      JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'pending' }, spec }),
    )
    const machine = await cluster.addMachine({ zone: 'b', taints: [startupTaint, gpuTaint] })
    await provideStarling({ ...cluster, machines: [machine] })
    cluster.registry.forget()
    await machine.enableKubelet()
    await kubectl('wait', '--for=condition=Ready', '--timeout=110s', 'pod/pending')

    pod = await starlingPodOn(cluster, machine)
    const log = await kubectl('logs', '--timestamps', ...inStarling, pod)
    const removedAt = /^(\S+) .*"removed the startup taint"/m.exec(log)?.[1]
    assert.ok(removedAt !== undefined, log)
    // Kubernetes rounds both start times down to a second, so the durations are upper bounds.
    const { status } = JSON.parse(await kubectl('get', ...inStarling, pod, '-o=json'))
    const since = (start: string) => ((Date.parse(removedAt) - Date.parse(start)) / 1000).toFixed(1)
    test.diagnostic(`${since(status.startTime)} s from pod start to untaint`)
    test.diagnostic(
      `${since(status.containerStatuses[0].state.running.startedAt)} s from container start to untaint`,
    )
    assert.deepEqual(
      cluster.registry.requests().filter(({ path }) => path.includes('/blobs/')),
      [],
    )
    assert.deepEqual(await taints(), [gpuTaint])
    await allShare(cluster)
  })

  it('reads the zones from the Nodes', async () => {
    const peers: PeerView[] = JSON.parse(
      await kubectl('exec', ...inStarling, pod, '--', 'starling', 'peers', '--output=json'),
    )
    assert.deepEqual(peers.map(({ name, zone }) => `${name} ${zone}`).sort(), [
      'node-1 a',
      'node-2 a',
      'node-3 b',
    ])
  })

  it("allows a pod's token no other change to any Node", async () => {
    const { control, dir } = getCluster()
    const boundObjectRef = { apiVersion: 'v1', kind: 'Pod', name: pod.slice('pod/'.length) }
    const issued = await control.run(
      'kubectl',
      ['create', '--raw', '/api/v1/namespaces/starling/serviceaccounts/starling/token', '-f', '-'],
      JSON.stringify({
        apiVersion: 'authentication.k8s.io/v1',
        kind: 'TokenRequest',
        spec: { boundObjectRef },
      }),
    )
    const config = JSON.parse(await readFile(control.kubeconfig, 'utf8'))
    config.users[0].user.token = JSON.parse(issued.stdout).status.token
    const kubeconfig = join(dir, 'pod-kubeconfig')
    await writeFile(kubeconfig, JSON.stringify(config), { mode: 0o600 })
    const denied = [
      ['node-1', { spec: { taints: [] } }, /only its own Node/],
      ['node-3', { spec: { taints: [] } }, /may only remove the taint/],
      ['node-3', { spec: { taints: [gpuTaint, startupTaint] } }, /may only remove the taint/],
      ['node-3', { spec: { unschedulable: true } }, /other fields/],
      ['node-3', { metadata: { labels: { pool: 'other' } } }, /Node's metadata/],
      ['node-3', { metadata: { finalizers: ['example.com/keep'] } }, /Node's metadata/],
    ] as const
    for (const [node, patch, reason] of denied) {
      await assert.rejects(
        kubectl(
          '--kubeconfig',
          kubeconfig,
          'patch',
          'node',
          node,
          '--type=merge',
          '-p',
          JSON.stringify(patch),
        ),
        reason,
      )
    }
  })

  it('removes the taint even if Starling cannot start', async () => {
    // The first file does not exist, and the second names the data directory that the running agent has locked.
    for (const config of ['/etc/starling/missing.yaml', '/etc/starling/config.yaml']) {
      await kubectl('taint', 'node', 'node-3', `${startupTaint.key}:${startupTaint.effect}`)
      const agent = ['starling', 'agent', '--config', config, '--startup-taint', startupTaint.key]
      await assert.rejects(kubectl('exec', ...inStarling, pod, '--', ...agent), /Starling failed to start/)
      assert.deepEqual(await taints(), [gpuTaint])
    }
  })
}
