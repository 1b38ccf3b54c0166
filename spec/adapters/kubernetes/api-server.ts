import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { gzipSync } from 'node:zlib'
import { createApiClient } from '../../../lib/adapters/kubernetes/api-client.ts'
import { elapse } from '../../support/elapse.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'

const { serving, serverCaPem } = await makeTestCredentials()

/** An HTTPS server that responds as its `state` says, and the real client for it. */
export async function startApiServer(test: TestContext) {
  const state = {
    text: 'pod '.repeat(10_000),
    compresses: true,
    clientPorts: new Set<number | undefined>(),
    requests: 0,
    resets: 0,
    latencyMs: 0,
    isCorrupt: false,
  }
  const server = createServer({ cert: serving.certPem, key: serving.keyPem }, async (request, response) => {
    state.requests++
    state.clientPorts.add(request.socket.remotePort)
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
  const client = createApiClient('127.0.0.1', port, account.path)
  const send = (method: 'GET' | 'POST' = 'GET') => client(method, '/', test.signal)
  return { state, client, send }
}
