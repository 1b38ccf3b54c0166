import assert from 'node:assert/strict'
import { it } from 'node:test'
import type { ApiClient } from '../../../lib/adapters/kubernetes/api-client.ts'
import { awaitRelease, releaseNode } from '../../../lib/tools/cluster-installer/pod/cleanup-hook.ts'

const target = { namespace: 'starling', name: 'starling' }
const pod = (status: object = {}) => ({ metadata: { name: 'starling-x' }, spec: { nodeName: 'b' }, status })

/** An API server whose objects depend on the virtual second. A number is the status of a failed request. */
function clusterWith(daemonSet: (second: number) => object | number, pods: (second: number) => object[]) {
  let second = 0
  const api: ApiClient = async (_, path) => {
    const found = path.includes('/pods?') ? { items: pods(second) } : daemonSet(second)
    return typeof found === 'number'
      ? { status: found, text: '{"kind":"Status","metadata":{}}' }
      : { status: 200, text: JSON.stringify(found) }
  }
  const time = { now: () => second * 1000, pause: async () => void assert.ok(++second < 1000) }
  return { api, time, seconds: () => second }
}

/** The node has no containerd, so an attempt to clean it ends with STORE_UNAVAILABLE. */
async function release(...script: Parameters<typeof clusterWith>) {
  const { api, time, seconds } = clusterWith(...script)
  const node = { name: 'b', socket: '/nonexistent/containerd.sock', certsDir: undefined }
  const outcome = await releaseNode(api, target, node, time).then(
    () => 'unchanged',
    (error) => (error.code === 'STORE_UNAVAILABLE' ? 'cleans' : 'fails'),
  )
  return [outcome, seconds()]
}

async function wait(ready: (second: number) => number | undefined, pending: object[]) {
  const daemonSet = (second: number) => ({
    spec: { selector: { matchLabels: {} } },
    status:
      ready(second) === undefined
        ? { desiredNumberScheduled: 0, numberReady: 0 }
        : { observedGeneration: 1, desiredNumberScheduled: 3, numberReady: ready(second) },
  })
  const { api, time, seconds } = clusterWith(daemonSet, () => pending)
  const outcome = await awaitRelease(api, target, time)
  return [/\d of \d nodes\.(?: For \w+)?/.exec(outcome)?.[0], seconds()]
}

const none = () => []
const until = (end: number) => (second: number) => (second < end ? [pod()] : [])
const gone = () => 404
const installed = { metadata: {} }

it("cleans a node only once the release's DaemonSet and the node's agent are gone", async () => {
  assert.deepEqual(await release(gone, until(30)), ['cleans', 30])
  assert.deepEqual(await release(() => ({ metadata: { deletionTimestamp: 'now' } }), none), ['cleans', 0])
  assert.deepEqual(await release(gone, until(Infinity)), ['fails', 61])
})

it('changes nothing while Starling is installed, also if it is paused or returns during the wait', async () => {
  assert.deepEqual(await release(() => installed, none), ['unchanged', 0])
  assert.deepEqual(await release((second) => (second < 5 ? 404 : installed), until(5)), ['unchanged', 5])
})

it("takes no error of the API server for the DaemonSet's absence", async () => {
  for (const status of [401, 403, 500]) assert.deepEqual(await release(() => status, none), ['fails', 0])
})

it('waits for all nodes, and for the first status of the DaemonSet', async () => {
  assert.deepEqual(await wait((second) => (second < 4 ? undefined : 3), []), ['3 of 3 nodes.', 4])
  assert.deepEqual(await wait((second) => Math.floor(second / 15), [pod()]), ['3 of 3 nodes.', 45])
})

it('skips a dead node sooner than one whose cleanup has started, and names it', async () => {
  assert.deepEqual(await wait(() => 2, [pod()]), ['2 of 3 nodes. For b', 20])
  assert.deepEqual(await wait(() => 2, [pod({ startTime: 'now' })]), ['2 of 3 nodes. For b', 60])
})
