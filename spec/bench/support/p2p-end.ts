/**
 * One end of a p2p connection, for the `connections` benchmark. It loads the host from the source directory given as
 * its argument, runs the parent's commands, and responds to each with its total CPU time.
 */
import { createPrivateKey } from 'node:crypto'
import type { CredentialSet } from '../../../lib/base/core/credentials.ts'
import type { Endpoint } from '../../../lib/base/core/peer.ts'
import type { PeerId } from '../../../lib/base/core/peer-id.ts'
import type { TestHost } from '../../cluster/network/test-host.ts'

export type EndOrder =
  | { readonly what: 'start'; readonly set: CredentialSet; readonly identityPem: string }
  | { readonly what: 'connect'; readonly to: Endpoint; readonly times: number }
  | { readonly what: 'request'; readonly to: PeerId; readonly times: number; readonly sizeBytes: number }
  | { readonly what: 'rest' }

export interface EndReport {
  readonly endpoint: Endpoint
  readonly peerId: PeerId
  /** User and system time of all threads. */
  readonly cpuMs: number
}

const protocol = '/starling/probe/1'
const requestSizeBytes = 100
const { startHost } = (await import(`${process.argv[2]}/spec/cluster/network/test-host.ts`)) as {
  startHost(t: object, set: CredentialSet, options: object): Promise<TestHost>
}
let host: TestHost | undefined

async function obey(order: EndOrder): Promise<void> {
  if (order.what === 'start') {
    const set = { ...order.set, identityPrivateKey: createPrivateKey(order.identityPem) }
    host = await startHost({ after: () => {} }, set, { inboundLimits: { maxPerHostPerSecond: 10_000 } })
    host.host.handle(protocol, (_from, frame) => [new Uint8Array(Buffer.from(frame).readUInt32BE(0))])
  }
  if (host === undefined) throw new Error('the host has not been started')
  if (order.what === 'connect') {
    for (let count = 0; count < order.times; count++) {
      for (const { peerId } of host.host.connections()) await host.host.disconnect(peerId)
      await host.host.connect(order.to, 10_000)
    }
  }
  if (order.what === 'request') {
    const frame = Buffer.alloc(requestSizeBytes)
    frame.writeUInt32BE(order.sizeBytes)
    const options = { timeoutMs: 10_000, maxAnswerSizeBytes: 2 * order.sizeBytes }
    for (let count = 0; count < order.times; count++) {
      await host.host.request(order.to, protocol, frame, options)
    }
  }
}

process.on('message', async (order: EndOrder) => {
  await obey(order)
  const { user, system } = process.cpuUsage()
  const { endpoint, peerId } = host as TestHost
  process.send?.({ endpoint, peerId, cpuMs: (user + system) / 1000 } satisfies EndReport)
})
process.on('disconnect', () => process.exit())
