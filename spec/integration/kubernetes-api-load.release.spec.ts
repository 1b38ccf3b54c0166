// The requests of one node to a real API server, with the permissions of the chart. The node's kubelet and containerd are stand-ins.

import assert from 'node:assert/strict'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { readFile, writeFile } from 'node:fs/promises'
import { createServer, request } from 'node:https'
import type { AddressInfo, Socket } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { it, type TestContext } from 'node:test'
import { forEachBounded } from '../../lib/base/core/bounded.ts'
import { httpRequest, jsonBody } from '../../lib/base/system/http-request.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { elapse } from '../support/elapse.ts'
import { startControlPlane } from '../support/kube/control-plane.ts'
import { findKubernetes, type KubePrograms } from '../support/kube/programs.ts'
import { makeTestCredentials } from '../support/test-trust.ts'
import { createCluster } from '../wiring/harness/cluster.ts'
import { becomes } from '../wiring/harness/features.ts'
import { accountDir } from '../wiring/harness/host-paths.ts'
import { credentials } from '../wiring/harness/registry.ts'

const programs = await findKubernetes()
const skip = ('missing' in programs && programs.missing) || skipWithoutNamespaces()

/** Starts an API server, and points this process at it through a proxy that counts its traffic. */
async function startApi(undo: AsyncDisposableStack, dir: string) {
  const { hostAddress: host } = undo.use(await namespaceNetwork(1))
  const control = undo.use(await startControlPlane(programs as KubePrograms, dir, host))
  const server = { host, port: 6443, ca: await readFile(join(dir, 'certs', 'apiserver.crt')) }
  const { token } = JSON.parse(await readFile(control.kubeconfig, 'utf8')).users[0].user
  await control.kubectl('create', 'serviceaccount', 'starling')
  for (const [verb, resource] of [
    ['list', 'pods'],
    ['get', 'namespaces'],
  ] as const) {
    await control.kubectl('create', 'clusterrole', verb, `--verb=${verb}`, `--resource=${resource}`)
    await control.kubectl(
      'create',
      'clusterrolebinding',
      verb,
      `--clusterrole=${verb}`,
      '--serviceaccount=default:starling',
    )
  }
  const [sockets, paths] = [[] as Socket[], [] as unknown[]]
  const { serving, serverCaPem } = await makeTestCredentials()
  const proxy = createServer(
    { cert: serving.certPem, key: serving.keyPem, keepAliveTimeout: 90_000 },
    (incoming, outgoing) => {
      const { url: path, headers } = incoming
      paths.push(path)
      request({ ...server, servername: '', path, headers }, (response) =>
        response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)),
      )
        .on('error', () => outgoing.destroy())
        .end()
    },
  ).on('connection', (socket: Socket) => sockets.push(socket))
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  undo.defer(() => proxy.close().closeAllConnections())
  await writeFile(join(accountDir, 'ca.crt'), serverCaPem)
  await writeFile(join(accountDir, 'token'), await control.kubectl('create', 'token', 'starling'))
  process.env.KUBERNETES_SERVICE_PORT = String((proxy.address() as AddressInfo).port)

  async function send(method: string, path: string, document?: object) {
    const { body, headers } = jsonBody(document)
    const options = { method, body, ca: server.ca, headers: { ...headers, authorization: `Bearer ${token}` } }
    const response = await httpRequest(
      { ...server, path: `/api/v1/${path}` },
      { ...options, headTimeoutMs: 60_000 },
    )
    const result = await json(response)
    assert.ok(Number(response.statusCode) < 300, JSON.stringify(result))
    return result as { metadata: { uid: string } }
  }

  /** Creates a pod of about 10 KB on the node `a`. A fifth of it is unique, and does not compress. */
  async function createPod(namespace: string, name: string, image: string, phase = 'Pending') {
    const unique = Array.from({ length: 32 }, (_, index) => hash('sha256', `${name} ${index}`)).join('')
    const spec = {
      nodeName: 'a',
      containers: [{ name: 'main', image }],
      imagePullSecrets: [{ name: 'secret' }],
    }
    const metadata = { name, annotations: { unique, common: 'setting: value\n'.repeat(380) } }
    const pod = await send('POST', `namespaces/${namespace}/pods`, { metadata, spec })
    const containerStatuses = phase === 'Running' ? [{ name: 'main', state: { running: {} } }] : []
    await send('PUT', `namespaces/${namespace}/pods/${name}/status`, {
      ...pod,
      status: { phase, containerStatuses },
    })
    return { namespace, name, uid: pod.metadata.uid }
  }

  async function measure(t: TestContext, title: string, work: () => Promise<unknown>) {
    const totals = () => [
      paths.length,
      sockets.reduce((sum, one) => sum + one.bytesWritten, 0),
      sockets.length,
    ]
    const before = totals()
    await work()
    const [requests = 0, bytes = 0, connections = 0] = totals().map((total, at) => total - (before[at] ?? 0))
    t.diagnostic(`${title}: ${requests} requests, ${bytes} bytes, ${connections} new connections`)
    return { requests, bytes, connections }
  }
  return { send, createPod, measure }
}

it("the API server's load does not grow with a node's history", { skip }, async (t) => {
  await using undo = new AsyncDisposableStack()
  const cluster = await createCluster()
  const { send, createPod, measure } = await startApi(undo, join(cluster.dir, 'api'))
  const settings = { flights: false, 'keepUsed.enabled': true, 'public.duringOutage': 'namespaces' }
  const node = await cluster.start('a', settings)
  undo.defer(() => node.stop())
  const image = await cluster.seed(node, 'private/*:1')
  await node.stop()
  for (let index = 0; index < 10; index++) {
    await send('POST', 'namespaces', { metadata: { name: `team-${index}` } })
    await send('POST', `namespaces/team-${index}/serviceaccounts`, { metadata: { name: 'default' } })
  }
  await forEachBounded(Array(110).keys(), 4, async (index) => {
    const pod = await createPod(`team-${index % 10}`, `web-${index}`, image.name, 'Running')
    node.containerd.createSandbox(pod).run(image.name)
  })

  await t.test('a start with 110 pods needs one request', async (t) => {
    const { requests } = await measure(t, 'start', async () => {
      await node.start()
      await becomes(
        async () => (await node.view.listImages({ search: image.name })).items[0]?.withoutRegistry?.reason,
        'namespaces',
      )
      await elapse(5000, 'later requests')
    })
    assert.equal(requests, 1)
  })

  await t.test('a private image starts in an outage beside 1,700 finished pods', async (t) => {
    await forEachBounded(Array(1700).keys(), 8, async (index) => {
      await createPod('team-0', `job-${index}`, image.name, index % 2 === 0 ? 'Succeeded' : 'Failed')
    })
    await createPod('team-1', 'new', image.name)
    using _ = cluster.outage()
    const pull = () => node.containerd.pull(image.name, { credentials }).catch(() => 'failed')
    const results: string[] = []
    const { bytes } = await measure(t, 'eight pulls', async () => {
      for (let round = 0; round < 8; round++) results.push(await pull())
    })
    assert.equal(results.at(-1), image.config.digest)
    assert.ok(bytes < 5e6)
    await send('DELETE', 'namespaces/team-1/pods/new?gracePeriodSeconds=0')
  })

  await t.test('a pod with a mistyped tag costs at most 100 KB a minute', async (t) => {
    await node.restart({})
    await elapse(5000, 'the requests of the start')
    const mistyped = `${image.name}x`
    await createPod('team-2', 'typo', mistyped)
    const { bytes, connections } = await measure(t, 'one minute', async () => {
      for (const backOffMs of [10_000, 20_000, 30_000]) {
        assert.equal(await node.pull({ ...image, name: mistyped }, credentials), 'failed')
        await elapse(backOffMs, "the kubelet's back-off")
      }
    })
    assert.ok(bytes <= 100_000 && connections <= 1)
    assert.equal(node.view.status().problemDetails?.flatMap(({ pods = [] }) => pods)[0]?.name, 'typo')
  })
})
