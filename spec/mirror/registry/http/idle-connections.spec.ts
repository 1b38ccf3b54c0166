import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect as connectTcp, type Socket } from 'node:net'
import { it } from 'node:test'
import { type ConnectionOptions, connect } from 'node:tls'
import { bootPath } from '../../../../lib/base/core/boot-entry.ts'
import type { Endpoint } from '../../../../lib/base/core/peer.ts'
import { createBootKeys, openBootEntry } from '../../../support/boot-entry.ts'
import { reserveAddress } from '../../../support/cluster/network.ts'
import { eventually } from '../../../support/eventually.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, clientTls, startPlane, type TestPlane } from '../harness.ts'

const member = (await makeTestCluster({ nodes: [{ name: 'node' }] })).get('node') ?? assert.fail()
const keys = await createBootKeys()

interface Listener {
  readonly name: string
  /** The value of `registry.maxConnections` that allows two connections. */
  readonly maxConnections: number
  readonly root: string
  readonly open: (node: TestPlane) => Promise<() => Socket>
}

const listeners: readonly Listener[] = [
  {
    name: 'mirror',
    maxConnections: 2,
    root: '/v2',
    open:
      async ({ endpoint }) =>
      () =>
        connect({ ...(clientTls(member) as ConnectionOptions), ...endpoint }),
  },
  {
    name: 'plain',
    maxConnections: 2,
    root: '/v2',
    async open({ plane }) {
      const [endpoint] = await plane.listen([{ host: reserveAddress(), port: 0, plain: true }], {
        reusePort: false,
      })
      return () => connectTcp(endpoint as Endpoint)
    },
  },
  {
    name: 'boot',
    maxConnections: 4,
    root: bootPath,
    async open({ plane }) {
      const endpoint = await openBootEntry(plane, keys.data)
      const { caPem: ca, certPem: cert, keyPem: key } = keys.full
      return () => connect({ ...endpoint, servername: 'localhost', ca, cert, key })
    },
  },
]

for (const { name, maxConnections, root, open } of listeners) {
  it(`at the limit of the ${name} port, only an idle connection gives way, and it ends with FIN`, async () => {
    await using node = await startPlane(member, { host: reserveAddress(), limits: { maxConnections } })
    const dial = await open(node)
    const path = blobPath(node.control.local.put(Buffer.from('layer'))).replace('/v2', root)
    const send = (socket: Socket) => {
      const client = { socket, text: '', errors: [] as Error[] }
      socket.on('data', (bytes) => (client.text += bytes)).on('error', (error) => client.errors.push(error))
      socket.write(`GET ${path} HTTP/1.1\r\nhost: mirror\r\n\r\n`)
      return client
    }
    const idle = send(dial())
    await eventually(() => node.control.requests.length === 1)
    const lookup = node.control.lookup.bind(node.control)
    const lookups = Promise.withResolvers<void>()
    node.control.lookup = (query) => lookups.promise.then(() => lookup(query))
    const running = [send(dial())]
    await eventually(() => node.plane.requestsInFlight() === 1)
    const ended = once(idle.socket, 'end')
    running.push(send(dial()))
    await ended
    assert.deepEqual([idle.text.endsWith('layer'), idle.errors], [true, []])

    await eventually(() => node.plane.requestsInFlight() === 2)
    const refused = send(dial())
    await eventually(() => refused.socket.destroyed)
    assert.equal(node.metrics.counts.get('starling_registry_connections_dropped_total'), 1)
    lookups.resolve()
    await eventually(() => running.every(({ text }) => text.endsWith('layer')))
    for (const { socket } of running) socket.destroy()
  })
}
