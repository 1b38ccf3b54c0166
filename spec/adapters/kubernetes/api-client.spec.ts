import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { gzipSync } from 'node:zlib'
import { createApiClient, ResponseTooLargeError } from '../../../lib/adapters/kubernetes/api-client.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'

const { serving, serverCaPem } = await makeTestCredentials()

async function start(test: TestContext) {
  const state = { text: 'pod '.repeat(10_000), compresses: true, connections: 0, requests: 0, resets: 0 }
  const server = createServer({ cert: serving.certPem, key: serving.keyPem }, (request, response) => {
    state.requests++
    if (state.resets-- > 0) return void response.destroy()
    if (!state.compresses || request.headers['accept-encoding'] !== 'gzip')
      return void response.end(state.text)
    response.writeHead(200, { 'content-encoding': 'gzip' }).end(gzipSync(state.text))
  }).on('connection', () => state.connections++)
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
  for (let round = 0; round < 3; round++)
    assert.deepEqual(await send(), { status: 200, text: state.text, sizeBytes: gzipSync(state.text).length })
  assert.equal(state.connections, 1)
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
