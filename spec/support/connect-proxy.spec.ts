import assert from 'node:assert/strict'
import { once } from 'node:events'
import { connect } from 'node:net'
import { describe, it } from 'node:test'
import { startConnectProxy } from './connect-proxy.ts'

/** Sends a CONNECT request, resets the connection when the response arrives, and returns its status. */
async function resetAfterResponse(url: string, target: string, user: string): Promise<number> {
  const { hostname, port } = new URL(url)
  const socket = connect(Number(port), hostname)
  socket.write(
    `CONNECT ${target} HTTP/1.1\r\nHost: ${target}\r\nProxy-Authorization: Basic ${btoa(user)}\r\n\r\n`,
  )
  const [response] = await once(socket, 'data')
  await once(socket.resetAndDestroy(), 'close')
  return Number(String(response).split(' ')[1])
}

describe("the tests' proxy", () => {
  for (const [refusal, target, user, status] of [
    ['a refused user', 'down.test:443', 'refused', 403],
    ['an unknown host', 'unknown.test:443', 'admitted', 403],
    ['an unreachable host', 'down.test:443', 'admitted', 502],
  ] as const) {
    it(`keeps responding after a client resets the connection for ${refusal}`, async () => {
      const routes = { 'down.test:443': '127.0.0.1:1' }
      await using proxy = await startConnectProxy({ address: '127.0.0.1', routes })
      proxy.refuse('refused')
      const request = () => resetAfterResponse(proxy.url, target, user)
      assert.deepEqual([await request(), await request()], [status, status])
    })
  }
})
