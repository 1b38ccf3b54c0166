import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import type { IncomingMessage } from 'node:http'
import { request } from 'node:https'
import { type AddressInfo, connect, createServer, type Socket } from 'node:net'
import { describe, it } from 'node:test'
import type { CredentialSet } from '../../../../lib/base/core/credentials.ts'
import type { Endpoint } from '../../../../lib/base/core/peer.ts'
import { elapse } from '../../../support/elapse.ts'
import { eventually } from '../../../support/eventually.ts'
import { useLoopTime } from '../../../support/loop-time.ts'
import { makeTestCluster } from '../../../support/test-trust.ts'
import { blobPath, candidateOf, clientTls, digestOf, fetchFrom, startPlane } from '../harness.ts'
import { startHostilePeer } from '../hostile-peer.ts'

const cluster = await makeTestCluster({
  nodes: ['puller', 'holder', 'other', 'far'].map((name) => ({ name })),
})
const node = (name: string) => cluster.get(name) as CredentialSet
const mib = 2 ** 20
const small = randomBytes(10_000)
/** Larger than the socket buffers and the threshold for stripes. */
const large = Buffer.alloc(32 * mib, 'starling')

/** A TCP proxy with a round trip, which also applies to the TCP handshake. */
async function startLongLink(target: Endpoint, roundTripMs: number) {
  const sockets: Socket[] = []
  const server = createServer(async (client) => {
    sockets.push(client.on('error', () => {}))
    await elapse(roundTripMs, 'the TCP handshake')
    if (client.destroyed) return
    const upstream = connect(target).on('error', () => {})
    sockets.push(upstream)
    for (const [from, to] of [
      [client, upstream],
      [upstream, client],
    ] as const)
      from.on('data', (bytes) => setTimeout(() => to.write(bytes), roundTripMs / 2))
  })
  await once(server.listen(0, target.host), 'listening')
  return {
    endpoint: { host: target.host, port: (server.address() as AddressInfo).port },
    [Symbol.dispose]() {
      server.close()
      for (const socket of sockets) socket.destroy()
    },
  }
}

describe('the timeouts for a holder', { concurrency: true }, () => {
  useLoopTime()
  for (const [says, limits, known, outcome] of [
    ['by default allow an unknown round trip of 600 ms', {}, {}, 'complete'],
    ['grow with a known round trip', { stallTimeoutMs: 500 }, { roundTripMs: 600 }, 'complete'],
    ['do not grow without one', { stallTimeoutMs: 500 }, {}, 'unreachable'],
  ] as const) {
    it(says, async () => {
      await using holder = await startPlane(node('holder'))
      using link = await startLongLink(holder.endpoint, 600)
      await using puller = await startPlane(node('puller'), { limits })
      puller.control.candidates = [{ ...candidateOf(node('holder'), link.endpoint), ...known }]
      const { body } = await fetchFrom(
        puller.endpoint,
        node('puller'),
        blobPath(holder.control.local.put(small)),
      )
      await eventually(() => puller.control.transfers.length > 0)
      assert.deepEqual(
        [body.equals(small), puller.control.transfers[0]?.outcome],
        [outcome === 'complete', outcome],
      )
    })
  }

  it('apply a configured stall timeout to the response headers', async () => {
    await using holder = await startHostilePeer(
      node('holder'),
      '127.0.11.4',
      small,
      async ({ head, response }) => {
        await elapse(3000, "the holder's latency")
        head()
        response.end(small)
      },
    )
    await using puller = await startPlane(node('puller'), { limits: { stallTimeoutMs: 30_000 } })
    puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
    const { status, body } = await fetchFrom(puller.endpoint, node('puller'), blobPath(digestOf(small)))
    assert.deepEqual([status, body.equals(small), holder.seen.requests], [200, true, 1])
  })
})

describe('the bytes that cross the network', { concurrency: true }, () => {
  const limits = { stallTimeoutMs: 30_000 }

  it('come from a reserve holder only after the local ones have failed', async () => {
    await using planes = new AsyncDisposableStack()
    const puller = planes.use(await startPlane(node('puller'), { limits }))
    const holders = []
    for (const name of ['holder', 'other', 'far']) {
      const { control, endpoint } = planes.use(await startPlane(node(name)))
      const candidate = {
        ...candidateOf(node(name), endpoint),
        ...(name === 'far' && { isReserve: true as const }),
      }
      puller.control.candidates = [...puller.control.candidates, candidate]
      control.local.put(large)
      holders.push(control)
    }
    const pull = () => fetchFrom(puller.endpoint, node('puller'), blobPath(digestOf(large)))
    assert.ok((await pull()).body.equals(large))
    assert.deepEqual(holders[2]?.requests, [])
    for (const local of holders.slice(0, 2)) local.refusing = true
    assert.ok((await pull()).body.equals(large))
  })

  it('are sent once although the client pauses repeatedly', async () => {
    await using holder = await startPlane(node('holder'))
    await using puller = await startPlane(node('puller'), { limits })
    puller.control.candidates = [candidateOf(node('holder'), holder.endpoint)]
    const path = blobPath(holder.control.local.put(large))
    const outgoing = request({ ...clientTls(node('puller')), ...puller.endpoint, agent: false, path }).end()
    const [response] = (await once(outgoing, 'response')) as [IncomingMessage]
    const parked = () => puller.metrics.counts.get('starling_parked_slots_total download parked') ?? 0
    let [receivedBytes, pauses] = [0, 0]
    for await (const chunk of response as AsyncIterable<Buffer>) {
      receivedBytes += chunk.length
      if (pauses === 2 || receivedBytes < (pauses + 1) * 2 * mib) continue
      pauses++
      await Promise.all([elapse(700, "the client's pause"), eventually(() => parked() > 0)])
    }
    await eventually(() => holder.plane.requestsInFlight() === 0)
    const sent = holder.control.requests.map(({ bytes }) => bytes)
    assert.deepEqual([receivedBytes, sent], [large.length, [large.length]])
  })
})
