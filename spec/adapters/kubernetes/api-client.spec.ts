import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { gzipSync } from 'node:zlib'
import { createApiClient, ResponseTooLargeError } from '../../../lib/adapters/kubernetes/api-client.ts'
import { elapse } from '../../support/elapse.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'

const { serving, serverCaPem } = await makeTestCredentials()

async function start(test: TestContext) {
  const state = {
    text: 'pod '.repeat(10_000),
    compresses: true,
    remotePort: 0 as number | undefined,
    requests: 0,
    resets: 0,
    latencyMs: 0,
    isCorrupt: false,
  }
  const server = createServer({ cert: serving.certPem, key: serving.keyPem }, async (request, response) => {
    state.requests++
    state.remotePort = request.socket.remotePort
    await elapse(state.latencyMs, "the server's latency")
    if (state.resets-- > 0) return void response.destroy()
    if (!state.compresses || request.headers['accept-encoding'] !== 'gzip')
      return void response.end(state.text)
    response
      .writeHead(200, { 'content-encoding': 'gzip' })
      .end(state.isCorrupt ? state.text : gzipSync(state.text))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const account = await tempFolder('account')
  test.after(() => Promise.all([server.close().closeAllConnections(), account[Symbol.asyncDispose]()]))
  await writeFile(join(account.path, 'ca.crt'), serverCaPem)
  await writeFile(join(account.path, 'token'), 'token')
  const { port } = server.address() as AddressInfo
  const send = (method: 'GET' | 'POST' = 'GET') =>
    createApiClient('127.0.0.1', port, account.path)(method, '/', test.signal)
  return { state, send }
}

it('reads compressed responses over one connection', async (test) => {
  const { state, send } = await start(test)
  await send()
  const { remotePort } = state
  for (let round = 0; round < 3; round++)
    assert.deepEqual(await send(), { status: 200, text: state.text, sizeBytes: gzipSync(state.text).length })
  assert.equal(state.remotePort, remotePort)
})

it('repeats only a GET whose reused connection breaks, and only once', async (test) => {
  const { state, send } = await start(test)
  const outcome = async (method: 'GET' | 'POST', resets: number) => {
    Object.assign(state, { requests: 0, resets })
    return [(await send(method).catch(() => undefined))?.status, state.requests]
  }
  assert.deepEqual(await outcome('GET', 1), [undefined, 1])
  await send()
  assert.deepEqual(await outcome('POST', 1), [undefined, 1])
  assert.deepEqual(await outcome('GET', 1), [200, 2])
  await send()
  assert.deepEqual(await outcome('GET', 2), [undefined, 2])
})

it('limits the size of a response, also after its decompression', async (test) => {
  const { state, send } = await start(test)
  state.text = ' '.repeat(16 * 2 ** 20 + 1)
  for (state.compresses of [true, false]) await assert.rejects(send(), ResponseTooLargeError)
})

it('waits for a slow response on its connection, and reads one without compression', async (test) => {
  const { state, send } = await start(test)
  await send()
  Object.assign(state, { latencyMs: 700, compresses: false })
  assert.deepEqual([(await send()).text, state.requests], [state.text, 2])
})

it('rejects a corrupt response', async (test) => {
  const { state, send } = await start(test)
  state.isCorrupt = true
  await assert.rejects(send(), { code: 'Z_DATA_ERROR' })
})
