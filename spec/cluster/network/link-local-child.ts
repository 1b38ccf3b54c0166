/** Runs in a network namespace. A host on the given link-local address and one on [::] dial each other. */
import { connect } from 'node:net'
import { makeTestCluster } from '../../support/test-trust.ts'
import { startHost } from './test-host.ts'

const host = process.argv[2] ?? ''
const noTest = { after: () => {} }
const cluster = await makeTestCluster({ nodes: [{ name: 'a' }, { name: 'b' }] })
const [first, second] = [...cluster.values()]
if (first === undefined || second === undefined) throw new Error('two hosts are needed')
const a = await startHost(noTest, first, {
  listen: [{ host, port: 0 }],
  inboundLimits: { maxUnauthenticatedPerSecond: 1 },
})
const b = await startHost(noTest, second, { listen: [{ host: '::', port: 0 }] })
const dialled = [
  await b.host.connect(a.endpoint, 5_000),
  await a.host.connect({ host, port: b.endpoint.port }, 5_000),
]
if (dialled.join() !== [a.peerId, b.peerId].join()) throw new Error(`dialled ${dialled}`)
// A known peer's address is exempt from the rate limit for unauthenticated clients.
for (let count = 0; count < 5; count++) connect({ ...a.endpoint }).on('error', () => {})
await b.host.disconnect(a.peerId)
await b.host.connect(a.endpoint, 5_000)
const refused = a.recorder.counted('starling_p2p_refused_total', { reason: 'strangers' })
process.stdout.write(`${refused} refused, bound to ${a.host.listening()[0]?.host}\n`)
process.exit()
