import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import type { Worker } from 'node:worker_threads'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import { eventually } from '../../../support/eventually.ts'
import { collectGarbage } from '../../../support/garbage.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { FlightControl } from '../flight-node.ts'
import { blobPath, candidateOf, digestOf, fetchFrom } from '../harness.ts'
import { startHostilePeer } from '../hostile-peer.ts'
import { startWorkerNode } from '../worker-node.ts'

const mib = 2 ** 20

/** How often a running thread received a new buffer for data in transit. */
let renewals = 0
process.on('worker', (worker: Worker) => {
  const post = worker.postMessage.bind(worker)
  worker.postMessage = (message) => {
    if (message.type === 'passing') renewals++
    post(message)
  }
})

function heldBytes(): number {
  collectGarbage('major')
  return process.memoryUsage().arrayBuffers
}

test('releases the memory that buffered a body in transit', async () => {
  const names = ['asked', 'parent', 'client']
  const cluster = await makeTestCluster({ nodes: names.map((name) => ({ name })) })
  const [asked, parent, client] = names.map((name) => cluster.get(name)) as [
    CredentialSet,
    CredentialSet,
    CredentialSet,
  ]
  const body = randomBytes(3 * mib)
  await using giving = await startHostilePeer(parent, '127.0.11.40', body, ({ response, head }) => {
    response.setHeader('connection', 'close')
    head()
    response.end(body)
  })
  const control = new FlightControl()
  control.parents = [candidateOf(parent, giving.endpoint)]
  await using node = await startWorkerNode(asked, '127.0.11.41', { control, memoryIntervalMs: 400 })
  const before = heldBytes()
  const answer = await fetchFrom(node.endpoint, client, blobPath(digestOf(body)))
  assert.ok(answer.body.equals(body))
  await eventually(() => renewals === 1)
  await eventually(() => heldBytes() < before + 8 * mib)
})
