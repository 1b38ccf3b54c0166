import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { type TestContext, test } from 'node:test'
import { StarlingError } from '../../../../lib/base/core/errors.ts'
import type { PeerRpc } from '../../../../lib/base/core/messaging.ts'
import { probeOverTcp, type TcpProbeOutcome } from '../../../../lib/cluster/membership/tcp-probe.ts'
import { eventually } from '../../../support/eventually.ts'
import { systemClock } from '../../network/test-host.ts'
import { makeIdentity } from './fixtures.ts'

const answer = Uint8Array.of(1)

/**
 * A port that accepts or refuses connections, and a process that responds, hangs or closes the connection.
 */
async function play(
  t: TestContext,
  { accepts = true, answers = true, closes = false, isAttested = true, isSelfRevoked = false } = {},
) {
  const server = createServer((socket) => socket.destroy())
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  t.after(() => server.close())
  if (!accepts) {
    server.close()
    await once(server, 'close')
  }
  const world = { requests: 0, reports: [] as TcpProbeOutcome['result'][], asked: 0, mayDial: true }
  const rpc: PeerRpc = {
    request: () => {
      world.requests++
      if (closes) return Promise.reject(new StarlingError('PEER_UNREACHABLE', 'it closed the connection'))
      return answers ? Promise.resolve([answer]) : new Promise(() => undefined)
    },
    handle: () => undefined,
  }
  const probe = (isConnected: boolean, registryPort = port) =>
    probeOverTcp(
      { rpc, clock: systemClock },
      {
        peerId: makeIdentity().peerId,
        endpoints: [{ host: '127.0.0.1', port }],
        registryPort,
        body: answer,
        timeoutMs: 5_000,
        answerTimeoutMs: 60_000,
        isConnected,
        isAttested: () => isAttested,
        isSelfRevoked: () => isSelfRevoked,
        mayDial: () => {
          world.asked++
          return world.mayDial
        },
      },
      ({ result }) => world.reports.push(result),
    )
  return { world, probe, port }
}

test('probes a connected peer over its connection and reports only the response', async (t) => {
  const { world, probe } = await play(t)
  await probe(true)
  assert.deepEqual(world, { requests: 1, reports: ['answered'], asked: 0, mayDial: true })
})

test('dials an unconnected peer only after its port has accepted a connection', async (t) => {
  const { world, probe } = await play(t)
  await probe(false)
  assert.deepEqual(world, { requests: 1, reports: ['accepted', 'answered'], asked: 1, mayDial: true })
})

test('does not dial if the probe has completed or the dial limit is reached', async (t) => {
  const { world, probe } = await play(t)
  world.mayDial = false
  await probe(false)
  assert.deepEqual(world, { requests: 0, reports: ['accepted'], asked: 1, mayDial: false })
})

test('reports a refused port immediately without dialling', async (t) => {
  const { world, probe } = await play(t, { accepts: false, answers: false })
  await probe(false)
  await probe(true)
  assert.deepEqual(world, { requests: 1, reports: ['refused', 'refused'], asked: 0, mayDial: true })
})

test('does not take a node for exited while only its peer network restarts', async (t) => {
  const registry = await play(t)
  const { world, probe } = await play(t, { accepts: false, answers: false })
  await probe(false, registry.port)
  assert.deepEqual(world.reports, ['silent'])
})

test('reports only "accepted" for an unresponsive process', async (t) => {
  const { world, probe } = await play(t, { answers: false })
  void probe(true)
  await eventually(() => world.reports.length > 0)
  assert.deepEqual(world.reports, ['accepted'])
})

test('counts a closed connection as a sign of life only while the peer is attested', async (t) => {
  for (const [isAttested, reports] of [
    [true, ['accepted', 'answered']],
    [false, ['accepted']],
  ] as const) {
    const { world, probe } = await play(t, { closes: true, isAttested })
    await probe(false)
    assert.deepEqual(world.reports, reports)
  }
})

test('a revoked node counts a response as a sign of life, but not a closed connection', async (t) => {
  for (const isConnected of [false, true]) {
    const rejecting = await play(t, { closes: true, isSelfRevoked: true })
    await rejecting.probe(isConnected)
    assert.deepEqual(rejecting.world.reports, ['accepted'])
    const responding = await play(t, { isSelfRevoked: true })
    await responding.probe(isConnected)
    assert.equal(responding.world.reports.at(-1), 'answered')
  }
})
