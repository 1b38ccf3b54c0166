import assert from 'node:assert/strict'
import { once } from 'node:events'
import { Agent, createServer, type RequestListener, type ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { text } from 'node:stream/consumers'
import { type TestContext, test } from 'node:test'
import { httpRequest, jsonBody } from '../../../lib/base/system/http-request.ts'
import { TimeoutError } from '../../../lib/base/system/within.ts'

async function serve(t: TestContext, listener: RequestListener): Promise<URL> {
  const server = createServer(listener).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return new URL(`http://127.0.0.1:${(server.address() as AddressInfo).port}`)
}

test('sends a JSON body with its length in bytes', async (t) => {
  const url = await serve(t, async (request, response) => {
    const { headers } = request
    response.end(`${headers['content-type']} ${headers['content-length']} ${await text(request)}`)
  })
  const response = await httpRequest(url, { method: 'POST', ...jsonBody(['é']), headTimeoutMs: 5000 })
  assert.equal(await text(response), 'application/json 6 ["é"]')
})

test('the header timeout closes the connection, and also ends a request that waits for a socket', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const arrived = Promise.withResolvers<Socket>()
  const url = await serve(t, (request) => arrived.resolve(request.socket))
  const agent = new Agent({ maxSockets: 1 })
  const first = httpRequest(url, { agent, headTimeoutMs: 1000 }).catch((error: unknown) => error)
  const queued = httpRequest(url, { agent, headTimeoutMs: 10 }).catch((error: unknown) => error)
  const closed = once(await arrived.promise, 'close')
  t.mock.timers.tick(10)
  assert.equal(await Promise.race([first, queued]), await queued)
  assert.ok((await queued) instanceof TimeoutError)
  t.mock.timers.tick(990)
  assert.ok((await first) instanceof TimeoutError)
  await closed
})

test('a body outlasts the header timeout, but not the signal', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const arrived = Promise.withResolvers<ServerResponse>()
  const url = await serve(t, (_, response) => {
    response.flushHeaders()
    arrived.resolve(response)
  })
  const stop = new AbortController()
  const response = await httpRequest(url, { headTimeoutMs: 1000, signal: stop.signal })
  t.mock.timers.tick(1100)
  const sender = await arrived.promise
  sender.write('late')
  assert.equal(String(await once(response, 'data')), 'late')
  const body = text(response)
  stop.abort()
  await assert.rejects(body, { code: 'ECONNRESET' })
})
