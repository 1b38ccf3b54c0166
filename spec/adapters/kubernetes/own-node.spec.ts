import assert from 'node:assert/strict'
import { once } from 'node:events'
import { writeFile } from 'node:fs/promises'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { describe, it, type TestContext } from 'node:test'
import { createNodeApi, type Taint } from '../../../lib/adapters/kubernetes/node-api.ts'
import { removeStartupTaint } from '../../../lib/adapters/kubernetes/startup-taint.ts'
import { readZone } from '../../../lib/adapters/kubernetes/zone.ts'
import { systemClock } from '../../../lib/base/system/clock.ts'
import { recordingLog } from '../../node/ops/recording-log.ts'
import { eventually } from '../../support/eventually.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { makeTestCredentials } from '../../support/test-trust.ts'

const taint = (key: string): Taint => ({ key, effect: 'NoSchedule' })
const credentials = await makeTestCredentials()

/** Serves one Node, with the failures that a real API server cannot produce on demand. */
async function startApiServer(test: TestContext, ...taintKeys: readonly string[]) {
  const state = {
    taints: taintKeys.map(taint),
    labels: {} as Record<string, string>,
    version: 1,
    token: 'first',
    outage: undefined as 'reset' | 'stall' | 'overload' | undefined,
    requests: [] as (string | undefined)[],
    afterRead() {},
  }
  function respond(
    method: string | undefined,
    authorization: string | undefined,
    body: string,
  ): [number, object?] {
    if (state.outage === 'overload') return [503]
    if (authorization !== `Bearer ${state.token}`) return [401]
    const { labels, taints, version } = state
    if (method === 'GET') {
      state.afterRead()
      return [200, { metadata: { resourceVersion: String(version), labels }, spec: { taints } }]
    }
    const patch = JSON.parse(body)
    if (Number(patch.metadata?.resourceVersion ?? version) !== version) return [409]
    state.taints = patch.spec.taints
    return [200]
  }
  const { certPem: cert, keyPem: key } = credentials.serving
  const server = createServer({ cert, key }, async (request, response) => {
    state.requests.push(request.method)
    if (state.outage === 'stall') return
    if (state.outage === 'reset') return void response.destroy()
    const [status, body] = respond(request.method, request.headers.authorization, await text(request))
    response.writeHead(status).end(JSON.stringify(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const account = await tempFolder('account')
  test.after(() => Promise.all([server.close().closeAllConnections(), account[Symbol.asyncDispose]()]))
  const mount = (name: string, content: string) =>
    writeFile(join(account.path, name), content, { mode: 0o600 })
  await mount('ca.crt', credentials.serverCaPem)
  await mount('token', state.token)
  const port = String((server.address() as AddressInfo).port)
  const api = createNodeApi(
    { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: port, NODE_NAME: 'a' },
    account.path,
  )
  const log = recordingLog()
  const common = { api, log, clock: systemClock, rng: { next: () => 0 } }
  return {
    state,
    mount,
    logged: (pattern: RegExp) =>
      eventually(() => pattern.test(log.lines.join('\n')), { what: String(pattern) }),
    untaint: (
      pendingReason = (): string | undefined => undefined,
      timeoutMs = 60_000,
      signal = test.signal,
    ) => removeStartupTaint({ ...common, key: 'startup', pendingReason, timeoutMs }, signal),
    zone: (timeoutMs = 60_000) => readZone({ ...common, label: 'zone', timeoutMs }, test.signal),
  }
}

describe('the startup taint', () => {
  it('stays until the mirror is ready, and is the only taint removed', async (test) => {
    const { state, untaint, logged } = await startApiServer(test, 'gpu', 'startup')
    let polls = 0
    await untaint(() => (++polls < 4 ? 'loading' : undefined))
    assert.deepEqual(state.taints, [taint('gpu')])
    await logged(/^info removed the startup taint/)
  })

  it('is removed after the timeout, with a warning that gives the reason', async (test) => {
    const { state, untaint, logged } = await startApiServer(test, 'startup')
    await untaint(() => 'no peer', 100)
    assert.deepEqual(state.taints, [])
    await logged(/^warn .*no peer/)
  })

  it('causes no write on a Node that does not have it', async (test) => {
    const { state, untaint } = await startApiServer(test, 'gpu')
    await untaint()
    assert.deepEqual(state.requests, ['GET'])
  })

  it('is removed without undoing a concurrent change', async (test) => {
    const { state, untaint } = await startApiServer(test, 'startup', 'not-ready')
    state.afterRead = () => Object.assign(state, { version: 2, taints: ['startup', 'gpu'].map(taint) })
    await untaint()
    assert.deepEqual(state.taints, [taint('gpu')])
  })

  it('is removed after an API outage and a token rotation', async (test) => {
    const { state, untaint, logged, mount } = await startApiServer(test, 'startup')
    state.outage = 'reset'
    const done = untaint()
    await logged(/socket hang up|ECONNRESET/)
    state.outage = 'overload'
    await logged(/status 503/)
    Object.assign(state, { outage: undefined, token: 'second' })
    await logged(/status 401/)
    await mount('token', 'second')
    await done
    assert.deepEqual(state.taints, [])
  })

  it('is removed again if Karpenter restores it while registering the Node', async (test) => {
    const { state, untaint, logged } = await startApiServer(test, 'startup', 'karpenter.sh/unregistered')
    const done = untaint()
    await logged(/removed/)
    state.taints = [taint('startup')]
    await done
    assert.deepEqual(state.taints, [])
  })

  it('sends no token to an untrusted server, and stops retrying on shutdown', async (test) => {
    const { state, untaint, logged, mount } = await startApiServer(test, 'startup')
    await mount('ca.crt', credentials.clientCaPem)
    const shutdown = new AbortController()
    const done = untaint(undefined, 0, shutdown.signal)
    await logged(/certificate/)
    shutdown.abort()
    await done
    assert.deepEqual(state.requests, [])
  })
})

describe("the Node's zone", () => {
  it('is read once the cloud controller has labelled the Node', async (test) => {
    const { state, zone } = await startApiServer(test, 'node.cloudprovider.kubernetes.io/uninitialized')
    state.afterRead = () => Object.assign(state, { taints: [], labels: { zone: 'b' } })
    assert.equal(await zone(), 'b')
  })

  it('is empty, with a warning, if the label is missing or the API server stalls', async (test) => {
    const { state, zone, logged } = await startApiServer(test)
    assert.equal(await zone(), '')
    await logged(/no zone label/)
    state.outage = 'stall'
    assert.equal(await zone(100), '')
    await logged(/timed out/)
  })
})

it('the API client names the missing variable outside a pod', () => {
  assert.throws(() => createNodeApi({}), /KUBERNETES_SERVICE_HOST/)
})
