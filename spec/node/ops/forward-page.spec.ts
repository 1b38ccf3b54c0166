import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import { join } from 'node:path'
import { afterEach, beforeEach, describe, it } from 'node:test'
import { type Forwarder, forwardPage } from '../../../lib/node/ops/page/forward.ts'
import { createOpsServer } from '../../../lib/node/ops/server.ts'
import { eventually } from '../../support/eventually.ts'
import { type TempFolder, tempFolder } from '../../support/temp-folder.ts'
import { fakeNodeView } from './fake-node-view.ts'
import { ask, type HttpAnswer } from './http.ts'
import { recordingLog } from './recording-log.ts'

describe('the dashboard proxy', () => {
  let folder: TempFolder
  let socket = ''
  let page: Forwarder
  const ends: (() => Promise<unknown>)[] = []

  beforeEach(async () => {
    folder = await tempFolder('forward')
    socket = join(folder.path, 'ops.sock')
    page = await forwardPage(socket, 0)
    ends.push(() => page.stop())
  })
  afterEach(async () => {
    for (const end of ends.splice(0).reverse()) await end()
    await folder[Symbol.asyncDispose]()
  })

  async function startNode(): Promise<void> {
    const server = createOpsServer({ view: fakeNodeView(), socket, log: recordingLog() })
    await server.start()
    ends.push(() => server.stop())
  }

  function get(path: string, headers: Record<string, string> = {}, method = 'GET'): Promise<HttpAnswer> {
    const host = `127.0.0.1:${page.port}`
    return ask({
      protocol: 'http:',
      host: '127.0.0.1',
      port: page.port,
      path,
      method,
      headers: { host, ...headers },
    })
  }

  /** Exchanges the token for a cookie, as a browser does. */
  async function open(): Promise<{ cookie: string }> {
    const { status, headers } = await get(page.url.slice(page.url.indexOf('/?')))
    assert.equal(status, 200)
    assert.equal(headers.refresh, '0; url=/')
    const [cookie = ''] = headers['set-cookie'] ?? []
    assert.match(cookie, /; Path=\/; HttpOnly; SameSite=Strict$/)
    return { cookie: cookie.slice(0, cookie.indexOf(';')) }
  }

  const sentenceOf = ({ body }: HttpAnswer) => /<p>(.*)<\/p>/.exec(body)?.[1] ?? body

  it('accepts the token once and the session cookie afterwards', async () => {
    await startNode()
    const refused = await get('/')
    assert.equal(refused.status, 403)
    assert.match(sentenceOf(refused), /^The dashboard requires a token\. Restart starling dashboard/)
    const path = page.url.slice(page.url.indexOf('/?'))
    assert.equal((await get(path, {}, 'HEAD')).headers['set-cookie'], undefined)
    const headers = await open()
    const again = await get(path)
    assert.deepEqual([again.status, again.headers['set-cookie']], [403, undefined])
    assert.match(sentenceOf(again), /^This single-use URL .* already been used\. Restart starling dashboard/)
    assert.equal((await get(path, headers)).status, 200)
    const opened = await get('/', headers)
    assert.equal(opened.status, 200)
    assert.match(opened.body, /<title>Starling<\/title>/)
    assert.match(String(opened.headers['content-security-policy']), /default-src 'none'/)
    assert.match((await get('/api/v1/status', headers)).body, /"name":"node-1"/)
  })

  it('rejects foreign host names, invalid cookies and write methods', async () => {
    await startNode()
    const headers = await open()
    const named = await get('/api/v1/status', { ...headers, host: `starling.example:${page.port}` })
    assert.equal(named.status, 403)
    assert.match(named.body, new RegExp(`Open the dashboard at http://127.0.0.1:${page.port}`))
    const [name = ''] = headers.cookie.split('=')
    assert.equal((await get('/api/v1/status', { cookie: `${name}=${'A'.repeat(43)}` })).status, 403)
    for (const method of ['POST', 'PUT', 'DELETE', 'OPTIONS'])
      assert.equal((await get('/api/v1/admin/peers-release', headers, method)).status, 405, method)
    assert.equal((await get('/api/v1/status', { ...headers, host: 'localhost:9000' })).status, 200)
  })

  it('reports an unreachable node and recovers when it returns', async () => {
    const headers = await open()
    const missing = await get('/api/v1/status', headers)
    assert.equal(missing.status, 502)
    assert.match(missing.body, /"OPS_UNAVAILABLE".*Check that Starling is running on this host/)
    await startNode()
    assert.equal((await get('/api/v1/status', headers)).status, 200)
  })

  it('proxies an event stream unbuffered, without the cookie, until the client disconnects', async () => {
    const streams: [IncomingMessage, ServerResponse][] = []
    const node = createServer((incoming, response) => {
      response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
      streams.push([incoming, response])
    }).listen(socket)
    await once(node, 'listening')
    ends.push(async () => node.close())
    const { cookie } = await open()
    const reader = new AbortController()
    const url = `http://127.0.0.1:${page.port}/api/v1/events`
    const answer = await fetch(url, {
      headers: { cookie, 'last-event-id': '7' },
      signal: reader.signal,
    })
    assert.equal(answer.headers.get('content-type'), 'text/event-stream')
    const [incoming, response] = streams[0] ?? assert.fail('nobody asked the node')
    assert.deepEqual([incoming.headers.cookie, incoming.headers['last-event-id']], [undefined, '7'])
    const body = answer.body?.getReader() ?? assert.fail('no body')
    for (const text of ['data: 1\n\n', 'data: 2\n\n']) {
      response.write(text)
      const { value } = await body.read()
      assert.equal(Buffer.from(value ?? []).toString(), text)
    }
    reader.abort()
    await eventually(() => response.destroyed, { what: 'the node hears that the reader has left' })
  })
})
