import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { after, before, describe, it } from 'node:test'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { mediaTypes } from '../../../lib/base/core/media-types.ts'
import { privateLines } from '../../../lib/tools/check/private-check.ts'
import { startCertsLab } from '../../adapters/hosts-toml/certs-lab.ts'
import { reserveAddress } from '../../support/cluster/network.ts'
import { fakeDigest } from '../../support/fake-cluster.ts'
import { codedLine } from '../../support/problems.ts'

const address = reserveAddress()

describe('starling check for private images', () => {
  const digest = fakeDigest('image')
  let requests = 0
  /** Requires credentials, except for paths with `/open/`. Shows a login page for paths with `/sso/`. */
  const server = createServer(({ url = '' }, response) => {
    requests++
    if (url.includes('/sso/')) response.writeHead(200, { 'content-type': 'text/html' })
    else if (url === '/v2/project/') response.writeHead(404)
    else if (url.includes('/busy/')) response.writeHead(429)
    else if (url.includes('/open/'))
      response.writeHead(200, { 'content-type': mediaTypes.ociIndex, 'docker-content-digest': digest })
    else response.writeHead(401, { 'www-authenticate': 'Basic realm="r"' })
    response.end()
  })
  let endpoint = ''
  before(async () => {
    await once(server.listen(0, address), 'listening')
    endpoint = `http://${address}:${(server.address() as AddressInfo).port}`
  })
  after(() => server.close().closeAllConnections())
  // Keeps all requests on this machine.
  process.env.HTTPS_PROXY = `http://${address}:9`

  const said = async (
    config: string,
    mirrors: string,
    repositories: readonly string[] = [],
    certsDir = '/nowhere',
  ) => {
    const node = parseConfig(`${config}\ncertsDir: ${certsDir}\n`, 'c.yaml', { hostname: 'h' })
    const registries = parseRegistries(`mirrors: {a.test: ${mirrors}}`, 'r.yaml')
    const images = repositories.map((repository) => ({
      reference: `a.test/${repository}:1`,
      registry: 'a.test',
      repository,
      tag: '1',
      digest,
      local: true,
      holders: [],
      holdersCount: 0,
      whole: null,
    }))
    const lines = await privateLines(node, registries, {
      listImages: async ({ offset = 0, limit = 0 }) => ({
        total: images.length,
        items: images.slice(offset, offset + limit),
      }),
    })
    return lines.map((line) => codedLine(line).replace(endpoint, 'E')).join('\n')
  }
  const off = 'disable-default-registry-endpoint: true'

  it('reports nothing without private images', async () => assert.equal(await said('private: []', ''), ''))

  it('advises private for held images that require credentials and that it does not cover', async () => {
    const mirrors = `{endpoint: ["${endpoint}"]}`
    const held = ['open/app', 'sso/app', 'team/app']
    assert.match(
      await said('private: []', mirrors, held),
      /^PRIVATE_EXPOSED .* a\.test\/sso\/app, a\.test\/team\/app from/,
    )
    assert.match(await said('private: [a.test/team]', mirrors, held), /pull a\.test\/sso\/app from/)
    assert.doesNotMatch(await said('private: credentials', mirrors, held), /PRIVATE_EXPOSED/)
    assert.equal(await said('private: []', mirrors, ['open/app']), '')
  })

  it("names public.repositories if every pull carries the node's credentials", async () => {
    const mirrors = `{endpoint: ["${endpoint}"]}}\nconfigs: {"${new URL(endpoint).host}": {auth: {username: a, password: b}}`
    assert.match(
      await said('private: credentials', mirrors),
      /PRIVATE_NODE_CREDENTIALS .*public\.repositories/,
    )
    assert.doesNotMatch(
      await said('private: credentials\npublic: {repositories: [a.test]}', mirrors),
      /PRIVATE_/,
    )
  })

  it('stops querying a registry that is rate-limiting', async () => {
    requests = 0
    const held = Array.from({ length: 600 }, (_, index) => `busy/app-${index}`)
    assert.equal(await said('private: []', `{endpoint: ["${endpoint}"]}`, held), '')
    assert.equal(requests, 4)
  })

  it('does not take a login page for an open endpoint', async () => {
    for (const held of [[], ['team/app']])
      assert.match(await said('private: [a.test]', `{endpoint: ["${endpoint}/sso"]}`, held), /^ok /)
  })

  it('names the registry that authorizes pulls', async () =>
    assert.match(
      await said('private: [a.test/team]', `{endpoint: ["${endpoint}"]}`),
      /^ok a\.test .* a\.test\/team \(no matching image/,
    ))

  it('warns about a registry that is not mirrored', async () =>
    assert.match(await said('private: [b.test]', ''), /^PRIVATE_ENTRY_UNMATCHED b\.test /))

  it('reports a mirror endpoint that requires no credentials', async () => {
    const mirrors = `{endpoint: ["${endpoint}/open"]}`
    const open = /a\.test from E\/open,/
    assert.match(
      await said('private: [a.test]', mirrors),
      new RegExp(`^PRIVATE_UNENFORCEABLE .*${open.source}`),
    )
    assert.match(await said('private: credentials', mirrors), new RegExp(`PRIVATE_EXPOSED .*${open.source}`))
  })

  it('reports no open cache before a registry that is open itself', async () => {
    await using origin = createServer((_, response) => response.end())
    await once(origin.listen(0, address), 'listening')
    const host = `${address}:${(origin.address() as AddressInfo).port}`
    const mirrors = `{endpoint: ["${endpoint}"]}, "${host}": {endpoint: ["${endpoint}/open", "http://${host}"]}`
    assert.doesNotMatch(await said('private: credentials', mirrors), /PRIVATE_/)
  })

  it('reports that pulls cannot be authorized if the default endpoint is disabled', async () => {
    await using lab = await startCertsLab()
    const certsDir = await lab.lay({})
    await lab.configure(certsDir, 'mirrors: {a.test: }', off)
    assert.match(
      await said(`private: [a.test]\n${off}`, '', [], certsDir),
      /^PRIVATE_UNENFORCEABLE .*a\.test .*disable-default/,
    )
    assert.match(await said(`private: credentials\n${off}`, '', [], certsDir), /PRIVATE_EXPOSED .*a\.test: /)
  })

  it('warns that the plain port serves no private images', async () =>
    assert.match(
      await said('private: [b.test]\nregistry: {plainListen: "127.0.0.1:5003"}', ''),
      /PRIVATE_NOT_SERVED/,
    ))

  it('warns about a registry that does not respond', async () => {
    const itself = '{endpoint: ["https://a.test"]}'
    assert.match(await said('private: [a.test]', itself), /^PRIVATE_UNVERIFIED .*a\.test .*spelling/)
    assert.match(await said('private: credentials', itself), /^PRIVATE_UNVERIFIED .*a\.test .*HTTPS_PROXY/)
  })

  it("accepts an endpoint with a project's path, where a registry has no API root", async () => {
    for (const setting of ['[a.test]', 'credentials'])
      assert.match(await said(`private: ${setting}`, `{endpoint: ["${endpoint}/v2/project"]}`), /^ok [^\n]*$/)
  })

  it('names a token realm that the destination policy forbids', async (t) => {
    const challenge = { 'www-authenticate': `Bearer realm="${endpoint}/token"` }
    await using proxy = createServer((_, response) => response.writeHead(401, challenge).end())
    await once(proxy.listen(0, address), 'listening')
    process.env.HTTP_PROXY = `http://${address}:${(proxy.address() as AddressInfo).port}`
    t.after(() => delete process.env.HTTP_PROXY)
    assert.match(
      await said('private: credentials', '{endpoint: ["http://a.test"]}'),
      /^PRIVATE_UNVERIFIED .*token realm to E \(a loopback address\).* replace http:\S+ with an HTTPS address/,
    )
  })

  it("warns if containerd's hosts are unknown", async () => {
    for (const setting of ['[a.test]', 'credentials'])
      assert.match(
        await said(`private: ${setting}`, ''),
        /^REGISTRY_HOSTS_UNKNOWN .*a\.test.*\/registries\.yaml$/,
      )
  })
})
