import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { loadProtocol } from '../../lib/adapters/stores/containerd/protocol.ts'
import { StandaloneHost, type StandaloneHostOptions } from '../../lib/node/standalone-host.ts'
import { createGrpcServer } from '../support/grpc-server.ts'
import { startSmallContainerd } from '../support/small-containerd.ts'
import { tempFolder } from '../support/temp-folder.ts'

async function startHost(t: TestContext) {
  const temp = await tempFolder('host')
  const containerd = await startSmallContainerd(temp.path)
  t.after(() => {
    containerd.stop()
    return temp[Symbol.asyncDispose]()
  })
  const create = (options: Partial<StandaloneHostOptions> = {}, socket = containerd.socket) =>
    new StandaloneHost({
      store: { type: 'containerd', socket, namespaces: ['k8s.io'], contentPath: undefined },
      hasPods: false,
      root: temp.path,
      ...options,
    })
  return { root: temp.path, containerd, create }
}

it('a host is standalone only while containerd responds and has no pod', async (t) => {
  const { containerd, create } = await startHost(t)
  const host = create()
  const results = [await host.check()]
  const sandbox = containerd.createSandbox({ namespace: 'shop', name: 'api', uid: '1' })
  results.push(await host.check())
  sandbox[Symbol.dispose]()
  results.push(await host.check())
  containerd.stop()
  assert.deepEqual([...results, await host.check()], [true, false, true, false])
})

for (const path of ['var/lib/rancher/k3s', 'var/lib/kubelet', 'usr/bin/kubelet', 'usr/local/bin/rke2'])
  it(`a host with /${path} is not standalone, although its kubelet has not started`, async (t) => {
    const { root, create } = await startHost(t)
    await mkdir(join(root, path), { recursive: true })
    assert.equal(await create().check(), false)
  })

it('a host whose files cannot be examined is not standalone', async (t) => {
  const { root, create } = await startHost(t)
  await writeFile(join(root, 'var'), '')
  assert.equal(await create().check(), false)
})

it('a node in a pod or a container, or without containerd, is not standalone', async (t) => {
  const { create } = await startHost(t)
  const results = [
    await create({ hasPods: true }).check(),
    create({ store: { type: 'oci-layout' } as StandaloneHostOptions['store'] }).isPossible,
  ]
  for (const name of ['KUBERNETES_SERVICE_HOST', 'container']) {
    process.env[name] = '1'
    results.push(await create().check())
    delete process.env[name]
  }
  assert.deepEqual(results, [false, false, false, false])
})

it("a containerd without CRI has no pod, but counts only in Starling's own PID namespace", async (t) => {
  const { root, create } = await startHost(t)
  const [server, socket] = [createGrpcServer(), join(root, 'plain.sock')]
  let pidns = 0
  server.unary(loadProtocol().server, () => ({ pidns }))
  await server.listen(socket)
  t.after(() => server.stop())
  const unreported = await create({}, socket).check()
  pidns = 1
  assert.deepEqual([unreported, await create({}, socket).check()], [true, false])
})
