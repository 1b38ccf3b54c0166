import assert from 'node:assert/strict'
import { it } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { maxIdleConnections } from '../../../lib/adapters/kubernetes/api-client.ts'
import { maxQueuedMs, namespaceReader } from '../../../lib/adapters/kubernetes/namespaces.ts'
import { startApiServer } from './api-server.ts'

const creationTimestamp = '2027-01-01T00:00:00Z'
const text = JSON.stringify({ metadata: { creationTimestamp } })
const namespace = { createdMs: Date.parse(creationTimestamp) }
const names = Array.from({ length: 125 }, (_, index) => `team-${index}`)

it("reads the namespaces of a node's pods over a few connections", async (test) => {
  const { state, client } = await startApiServer(test)
  state.text = text
  const read = namespaceReader(client, test.signal)
  assert.deepEqual(
    await Promise.all(names.map((name) => read(name))),
    names.map(() => namespace),
  )
  assert.ok(state.clientPorts.size <= maxIdleConnections, `${state.clientPorts.size} connections`)
})

it('drops the reads that have queued behind a hanging API server, and sends later ones', async (test) => {
  let nowMs = 0
  test.mock.method(performance, 'now', () => nowMs)
  const recovery = Promise.withResolvers<void>()
  const send = test.mock.fn(() => recovery.promise.then(() => ({ status: 200, text })))
  const read = namespaceReader(send, test.signal)
  const early = Promise.allSettled(names.map((name) => read(name)))
  await settle()
  nowMs += maxQueuedMs + 1
  const later = read('shop')
  await settle()
  recovery.resolve()
  assert.deepEqual(await later, namespace)
  assert.equal(send.mock.callCount(), maxIdleConnections + 1)
  const failures = (await early).filter((result) => result.status === 'rejected')
  assert.equal(failures.length, names.length - maxIdleConnections)
})
