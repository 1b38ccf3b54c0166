import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import type { NodeSettings } from '../../../lib/base/config/settings-watcher.ts'
import type { UseReport } from '../../../lib/base/core/kept-image.ts'
import { createValue } from '../../../lib/base/core/value.ts'
import { createLogger } from '../../../lib/base/system/logger.ts'
import { prefetchCluster, startPrefetch } from '../../../lib/images/prefetch/prefetch-parts.ts'
import type { PeerNetwork } from '../../../lib/mirror/wiring/peer-network-parts.ts'
import { fakeDigest, fakeMembership } from '../../support/fake-cluster.ts'
import { configWith } from '../../support/fixtures.ts'
import { quietPorts } from '../../support/store-testing.ts'
import { tempFolder } from '../../support/temp-folder.ts'

/** The real wiring, with a containerd and an API server that close every connection. */
async function start(t: TestContext, evictionPercent = 85) {
  const undo = new AsyncDisposableStack()
  t.after(() => undo.disposeAsync())
  const { path } = undo.use(await tempFolder('prefetch'))
  const socket = join(path, 'containerd.sock')
  const connected = t.mock.fn()
  const closing = () => undo.use(createServer((connection) => connection.destroy()))
  const api = closing().listen(0, '127.0.0.1')
  await Promise.all(
    [api, closing().on('connection', connected).listen(socket)].map((one) => once(one, 'listening')),
  )
  process.env.KUBERNETES_SERVICE_HOST = '127.0.0.1'
  process.env.KUBERNETES_SERVICE_PORT = String((api.address() as { port: number }).port)
  const network = {
    hasInventory: () => false,
    store: { source: () => ({ kind: 'containerd', contentPath: path }) },
    catalog: { onChanged: () => () => {}, setMarks() {} },
    membership: { onChange: () => () => {} },
  } as unknown as PeerNetwork
  const listeners: ((report: UseReport) => unknown)[] = []
  const { service, stop } = startPrefetch(socket, {
    ...quietPorts(),
    log: createLogger({ level: 'error' }),
    settings: createValue({
      config: configWith({ dataDir: path, prefetch: { enabled: true }, keepUsed: { evictionPercent } }),
    } as NodeSettings),
    network: () => network,
    priority: { hasOwnPull: () => false },
    uses: {
      subscribe({ onReport }) {
        listeners.push(onReport)
        return { listIn() {}, close() {} }
      },
    },
    onUsed() {},
  })
  undo.defer(() => stop(false))
  const report = (current: UseReport['current']) =>
    listeners[0]?.({ current, started: [], collected: undefined })
  return { service, connected, report }
}

for (const evictionPercent of [85, 70])
  it(`prefetches are released five points below an evictionPercent of ${evictionPercent}`, async (t) => {
    const { service, connected } = await start(t, evictionPercent)
    const disk = { blocks: 100, frsize: 2 ** 30, bavail: 0 }
    t.mock.method(fs, 'statfs', async () => disk)
    syncBuiltinESMExports()
    for (const [below, isReleased] of [
      [6, false],
      [4, true],
    ] as const) {
      disk.bavail = 100 - evictionPercent + below
      await service.prefetcher.makeSpace()
      assert.equal(connected.mock.callCount() > 0, isReleased)
    }
  })

it('only a repeated failure of the API server is a problem', async (t) => {
  const { service, report } = await start(t)
  const pod = { namespace: 'default', name: 'app', uid: 'app' }
  const use = { namespace: 'k8s.io', image: 'app', pod, sinceMs: 0, lastUsedMs: 0 }
  const problems: boolean[] = []
  for (const current of [[use], [use], []]) {
    await report(current)
    problems.push(service.problem !== undefined)
  }
  assert.deepEqual(problems, [false, true, false])
})

it('the planner sees an excluded repository, and takes no image for public because of an outage', () => {
  const accessOf = (_: unknown, state: string) => ({ isOpen: state === 'down' })
  const network = { membership: fakeMembership([]), imageAccess: { images: { accessOf } } }
  const cluster = prefetchCluster(network as unknown as PeerNetwork, () =>
    configWith({ excludeReferences: ['/hidden'] }),
  )
  const build = (repository: string) => ({ registry: 'r.test', repository, digest: fakeDigest('1') })
  assert.deepEqual(
    [cluster.isExcluded(build('hidden')), cluster.isExcluded(build('app')), cluster.isPublic(build('app'))],
    [true, false, false],
  )
})
