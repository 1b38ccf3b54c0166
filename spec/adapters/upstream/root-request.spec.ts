import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer as createHttpServer, type RequestListener } from 'node:http'
import { createServer as createHttpsServer } from 'node:https'
import { type AddressInfo, connect, createServer, type Server, type Socket } from 'node:net'
import { after, afterEach, before, describe, it } from 'node:test'
import { RegistryClient } from '../../../lib/adapters/upstream/registry-client.ts'
import { makeTestAuthority, makeTestCluster } from '../../support/test-trust.ts'

/** Returns the problem, or undefined if the host is up. */
async function probeUpstream(url: string): Promise<string | undefined> {
  using client = new RegistryClient(async () => [{ url }])
  const result = await client.probeRegistry('r.test')
  return result.state === 'down' ? result.problem : undefined
}

describe('the registry reachability probe', () => {
  const servers: Server[] = []
  const sockets = new Set<Socket>()
  const asked: string[] = []
  let tls = { cert: '', key: '', ca: '' }

  before(async () => {
    const authority = await makeTestAuthority()
    const [credentials] = (await makeTestCluster({ authority, nodes: [{ name: 'r' }] })).values()
    const { certPem = '', keyPem = '' } = credentials?.serving ?? {}
    tls = { cert: certPem, key: keyPem, ca: authority.clientCa.certPem }
  })
  afterEach(() => {
    for (const name of ['HTTP_PROXY', 'HTTPS_PROXY', 'NO_PROXY']) delete process.env[name]
  })
  after(() => {
    for (const server of servers) server.close()
    for (const socket of sockets) socket.destroy()
  })

  async function listen(server: Server, host = '127.0.0.1'): Promise<string> {
    servers.push(server.unref())
    server.on('connection', (socket) => sockets.add(socket.on('error', () => {})))
    server.listen(0, host)
    await once(server, 'listening')
    return `${host}:${(server.address() as AddressInfo).port}`
  }
  const answering =
    (status: number, headers = {}): RequestListener =>
    ({ url, method, headers: { authorization } }, response) => {
      asked.push(`${method} ${url} ${authorization}`)
      response.writeHead(status, headers).end()
    }

  for (const status of [200, 302, 401, 403, 404, 429]) {
    it(`sends no credentials, and succeeds on status ${status}`, async () => {
      const host = await listen(createHttpServer(answering(status)))
      assert.equal(await probeUpstream(`http://me:secret@${host}/v2`), undefined)
      assert.equal(asked.at(-1), 'GET /v2/ undefined')
    })
  }

  for (const status of [500, 502, 503, 504]) {
    it(`fails on status ${status}`, async () => {
      const host = await listen(createHttpServer(answering(status)))
      assert.equal(await probeUpstream(`http://${host}/v2`), `${host} responded ${status}`)
    })
  }

  it('fails if the token server is unreachable', async () => {
    const tokens = await listen(createHttpServer(answering(400)))
    const registryOf = (realm: string) => {
      const challenge = `Bearer realm="${realm}",service="r.test"`
      return listen(createHttpServer(answering(401, { 'www-authenticate': challenge })))
    }
    assert.equal(await probeUpstream(`http://${await registryOf(`http://${tokens}/token`)}/v2`), undefined)
    assert.equal(asked.at(-1), 'GET /token?service=r.test undefined')
    const problem = await probeUpstream(`http://${await registryOf('http://127.0.0.1:1/token')}/v2`)
    assert.match(problem ?? '', /^its token server 127\.0\.0\.1:1 refuses connections/)
    assert.equal(await probeUpstream(`http://${await registryOf('nonsense')}/v2`), undefined)
  })

  it('succeeds with any server certificate, even if a client certificate is required', async () => {
    const open = await listen(createHttpsServer(tls, (_, response) => response.end()))
    assert.equal(await probeUpstream(`https://${open}/v2`), undefined)
    const closed = { ...tls, requestCert: true, rejectUnauthorized: true }
    assert.equal(await probeUpstream(`https://${await listen(createHttpsServer(closed))}/v2`), undefined)
  })

  it('fails if an HTTPS host does not use TLS, as it does for containerd', async () => {
    assert.match((await probeUpstream(`https://${await listen(createHttpServer())}/v2`)) ?? '', /TLS/)
  })

  it('fails if the connection is refused or the host name does not resolve', async () => {
    const advice = 'if containerd reaches it through a proxy, set the same HTTPS_PROXY for Starling'
    assert.equal(await probeUpstream('https://127.0.0.1:1/v2'), `127.0.0.1:1 refuses connections; ${advice}`)
    const nameless = await probeUpstream('https://no-such-registry.invalid/v2')
    assert.match(nameless ?? '', /^no-such-registry\.invalid (?:is not a known host name|cannot be resolved)/)
  })

  // These names do not resolve, so only a proxy can reach them.
  const urls = ['http://r.invalid/v2', 'https://r.invalid/v2']
  const useProxy = (url: string) => Object.assign(process.env, { HTTP_PROXY: url, HTTPS_PROXY: url })

  it('fails if the server accepts connections but never responds', async () => {
    const silent = await listen(createServer(() => {}))
    const direct = probeUpstream(`https://${silent}/v2`)
    useProxy(silent)
    const tunnelled = urls.map(probeUpstream)
    useProxy(`socks5://${silent}`)
    const problems = await Promise.all([direct, ...tunnelled, ...urls.map(probeUpstream)])
    const behind = `r.invalid through the proxy ${silent} does not respond`
    assert.deepEqual(problems, [`${silent} does not respond`, behind, behind, behind, behind])
  })

  describe('through a proxy', () => {
    it('succeeds if the registry responds', async () => {
      const registry = await listen(createHttpsServer(tls, answering(401)))
      const proxy = createHttpServer(answering(404)).on('connect', (_, client: Socket) => {
        const [host, port] = registry.split(':')
        const server = connect(Number(port), host, () => client.write('HTTP/1.1 200 OK\r\n\r\n'))
        server.pipe(client).pipe(server)
      })
      useProxy(await listen(proxy))
      for (const url of urls) assert.equal(await probeUpstream(url), undefined)
      assert.deepEqual(asked.slice(-2), ['GET http://r.invalid/v2/ undefined', 'GET /v2/ undefined'])
    })

    it('fails if the proxy returns an error or is down', async () => {
      for (const status of [407, 503]) {
        const proxy = createHttpServer(answering(status)).on('connect', (_, client: Socket) =>
          client.end(`HTTP/1.1 ${status} No\r\n\r\n`),
        )
        const host = await listen(proxy)
        useProxy(`http://me:secret@${host}`)
        const [plain, secure] = await Promise.all(urls.map(probeUpstream))
        assert.equal(plain, `r.invalid through the proxy ${host} responded ${status}`)
        assert.equal(secure, `the proxy ${host} responded ${status}`)
      }
      useProxy('http://127.0.0.1:1')
      for (const url of urls)
        assert.equal(await probeUpstream(url), 'the proxy 127.0.0.1:1 refuses connections')
    })

    it('supports SOCKS', async () => {
      const registry = await listen(createHttpsServer(tls, answering(401)))
      let name = ''
      // RFC 1928: greeting, then the address as a name.
      const socks = createServer((client) => {
        client.once('data', () => {
          client.write(Uint8Array.of(5, 0))
          client.once('data', (wanted) => {
            name = wanted.toString('latin1').slice(5, -2)
            client.write(Uint8Array.of(5, 0, 0, 1, 0, 0, 0, 0, 0, 0))
            const server = connect(Number(registry.split(':')[1]), '127.0.0.1')
            server.pipe(client).pipe(server)
            client.once('close', () => server.destroy())
          })
        })
      })
      useProxy(`socks5://${await listen(socks)}`)
      assert.equal(await probeUpstream('https://r.invalid/v2'), undefined)
      assert.equal(name, 'r.invalid')
      useProxy('socks5://127.0.0.1:1')
      assert.match((await probeUpstream('https://r.invalid/v2')) ?? '', /^the proxy 127\.0\.0\.1:1 .*REFUSED/)
    })
  })
})
