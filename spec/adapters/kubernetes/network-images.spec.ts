import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ApiClient } from '../../../lib/adapters/kubernetes/api-client.ts'
import { readNetworkImages } from '../../../lib/adapters/kubernetes/network-images.ts'

function pod(image: string, spec: object = {}, kind = 'DaemonSet', labels = {}) {
  const critical = { hostNetwork: true, priorityClassName: 'system-node-critical' }
  return {
    metadata: { labels, ownerReferences: [{ kind }] },
    spec: { ...critical, containers: [{ image }], ...spec },
  }
}

function imagesOf(...items: readonly object[]): Promise<string[]> {
  const send: ApiClient = async (_, path) => {
    assert.match(decodeURIComponent(path), /spec\.nodeName=a,/)
    return { status: 200, text: JSON.stringify({ items }) }
  }
  return readNetworkImages(send, 'a', new AbortController().signal)
}

it('lists every container of a network plugin, and a static kube-proxy, as CRI names them', async () => {
  const plugin = pod('calico/node', { initContainers: [{ image: 'r.test/cni:1' }, { image: 'calico/node' }] })
  const labels = { tier: 'control-plane', component: 'kube-proxy' }
  const proxy = pod('r.test/proxy:1', { priorityClassName: 'system-cluster-critical' }, 'Node', labels)
  assert.deepEqual(await imagesOf(plugin, proxy), [
    'docker.io/calico/node:latest',
    'r.test/cni:1',
    'r.test/proxy:1',
  ])
})

it('omits the pods that a new worker does not need to reach its peers', async () => {
  const others = [
    pod('r.test/exporter:1', { priorityClassName: undefined }),
    pod('r.test/agent:1', { priorityClassName: 'high' }),
    pod('r.test/csi:1', { hostNetwork: undefined }),
    pod('r.test/operator:1', {}, 'ReplicaSet'),
    pod('r.test/etcd:1', {}, 'Node', { tier: 'control-plane', component: 'etcd' }),
  ]
  assert.deepEqual(await imagesOf(...others), [])
})

it('names the settings that grant the permission, but only if the list is forbidden', async () => {
  const read = (status: number) =>
    readNetworkImages(async () => ({ status, text: '{}' }), 'a', new AbortController().signal)
  await assert.rejects(read(403), /^Error: Starling may list pods only with public\.duringOutage=namespaces/)
  await assert.rejects(read(500), /status 500/)
})
