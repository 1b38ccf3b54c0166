import assert from 'node:assert/strict'
import { mkdir, readdir, readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { it, type TestContext } from 'node:test'
import { parse } from 'smol-toml'
import {
  type ConfigureOptions,
  cleanupHosts,
  configureHosts,
} from '../../../lib/adapters/hosts-toml/configure.ts'
import { createHostsTomlSync } from '../../../lib/adapters/hosts-toml/hosts-toml-sync.ts'
import { upstreamHosts } from '../../../lib/adapters/hosts-toml/upstream-hosts.ts'
import { maxWildcardCopies } from '../../../lib/adapters/hosts-toml/wildcard-copies.ts'
import { parseConfig } from '../../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../../lib/base/config/registries-file.ts'
import { mirrorOnlyHeader } from '../../../lib/base/core/mirror-header.ts'
import { initTrust } from '../../../lib/cluster/trust/init.ts'
import { quietPorts } from '../../support/store-testing.ts'
import { tempFolder } from '../../support/temp-folder.ts'
import { contactedHosts, embeddedTable, headerOf, startK3s } from './k3s-model.ts'

const mirror = 'https://127.0.0.1:5002'
const attempts = (url: string) => [`${url}#attempt-1`, `${url}#attempt-2`, `${mirror}/after`]

async function setUp(t: TestContext, yaml: string, settings = {}, dir = 'agent/etc/containerd/certs.d') {
  const temp = await tempFolder('second-entry')
  t.after(() => temp[Symbol.asyncDispose]())
  const certsDir = join(temp.path, dir)
  await mkdir(certsDir, { recursive: true })
  await initTrust({ dir: join(temp.path, 'trust'), nodes: [{ name: 'node', addresses: ['127.0.0.1'] }] })
  const document = {
    certsDir,
    resolveTags: 'current',
    manageHosts: true,
    registry: { listen: '127.0.0.1:5002' },
    trust: { dir: join(temp.path, 'trust/node') },
    ...settings,
  }
  const config = parseConfig(JSON.stringify(document), 'config.yaml', { hostname: 'node' })
  const registries = parseRegistries(yaml, 'registries.yaml')
  const read = async (folder: string) =>
    parse(await readFile(join(certsDir, folder, 'hosts.toml'), 'utf8')) as {
      server: string
      capabilities?: string[]
      host: Record<string, Record<string, unknown>>
    }
  return {
    certsDir,
    config,
    registries,
    read,
    async lay(files: Readonly<Record<string, string>>) {
      for (const [folder, text] of Object.entries(files)) {
        await mkdir(join(certsDir, folder))
        await writeFile(join(certsDir, folder, 'hosts.toml'), text)
      }
    },
    order: async (folder: string) => contactedHosts(await read(folder), 'fork'),
    upstream: async (registry: string) =>
      (await upstreamHosts(config, registries, registry))?.map(({ url }) => url),
    configure: (more: Partial<ConfigureOptions> = {}) =>
      configureHosts({ config, registries, dockerDir: join(temp.path, 'docker'), ...more }),
  }
}

it('lists the mirror again after the endpoints and the registry, and sends it no credentials', async (t) => {
  const { configure, read, order, upstream } = await setUp(
    t,
    'mirrors: {a.test: {endpoint: ["https://cache.test"]}}\nconfigs: {a.test: {auth: {username: u, password: p}}}',
  )
  await configure()
  assert.deepEqual(await order('a.test'), [
    mirror,
    'https://cache.test/v2',
    ...attempts('https://a.test'),
    'https://a.test',
  ])
  const { host } = await read('a.test')
  assert.deepEqual(
    Object.keys(host).filter((url) => JSON.stringify(host[url]).includes('Authorization')),
    attempts('https://a.test').slice(0, 2),
  )
  assert.deepEqual(await upstream('a.test'), ['https://cache.test/v2', 'https://a.test/v2'])
})

it("keeps K3s's embedded mirror, rewrites and blocks", async (t) => {
  const { certsDir, configure, read, order } = await setUp(t, 'mirrors: {"*": {}}')
  const embedded = embeddedTable('k3s', '127.0.0.1:6443', '/var/lib/rancher/k3s')
  const endpoint = 'https://cache.test/v2'
  const rewritten = `[host."${endpoint}"]\n[host."${endpoint}".rewrite]\n"^team/(.*)" = "mirror/$1"\n`
  await startK3s(certsDir, { 'a.test': embedded + rewritten, _default: rewritten })
  await configure({ usedRegistries: ['b.test'] })
  assert.deepEqual(await order('a.test'), [
    mirror,
    'https://127.0.0.1:6443/v2',
    ...attempts(endpoint),
    endpoint,
  ])
  const { host } = await read('_default')
  assert.deepEqual(
    Object.keys(host).filter((url) => host[url]?.rewrite),
    attempts(endpoint).slice(0, 2),
  )
  assert.deepEqual(await readdir(certsDir), ['_default', 'a.test'])
})

it('copies _default for each registry in use, until K3s restarts, the node stops or it is cleaned up', async (t) => {
  const { certsDir, configure, order } = await setUp(t, 'mirrors: {"*": {}}')
  const usedRegistries = ['docker.io', 'b.test:5000', 'localhost:5000', '../x']
  for (const end of [
    () => startK3s(certsDir, {}),
    () => configure({ withoutMirror: true }),
    () => cleanupHosts({ certsDir }),
  ]) {
    await configure({ usedRegistries })
    assert.deepEqual(await readdir(certsDir), ['_default', 'b.test:5000', 'docker.io'])
    assert.deepEqual(await order('docker.io'), [
      mirror,
      ...attempts('https://registry-1.docker.io'),
      'registry',
    ])
    assert.deepEqual(await order('_default'), [mirror, 'registry'])
    assert.deepEqual((await configure()).changes, [])
    await end()
    assert.deepEqual(
      (await readdir(certsDir)).filter((name) => name !== '_default'),
      [],
    )
  }
})

it('updates the copies with _default, and limits their number', async (t) => {
  const { certsDir, configure, order } = await setUp(t, 'mirrors: {"*": {}}')
  await configure({ usedRegistries: Array.from({ length: 100 }, (_, index) => `r${index}.test`) })
  await writeFile(join(certsDir, '_default/hosts.toml'), 'server = ""\n[host."https://cache.test"]\n')
  await configure({ usedRegistries: ['z.test'] })
  for (const name of ['r0.test', 'z.test'])
    assert.deepEqual(await order(name), [
      mirror,
      'https://cache.test',
      ...attempts(`https://${name}`),
      'registry',
    ])
  assert.equal((await readdir(certsDir)).length, 1 + maxWildcardCopies)
})

for (const [mirrors, hasOwnDefault, remaining] of [
  ['{"*": {}}', true, ['_default', 'own.test']],
  ['{"*": {}}', false, ['_default', 'own.test']],
  [
    '{a.test: {}, b.test: {endpoint: ["https://cache.test"]}, own.test: {}}',
    true,
    ['_default', 'b.test', 'own.test'],
  ],
  ['{a.test: {}}', false, ['a.test', 'own.test']],
] as const)
  it(`a node with the mirrors ${mirrors} leaves no copy of ${hasOwnDefault ? "the operator's" : 'a generated'} _default when it stops`, async (t) => {
    const { certsDir, config, registries } = await setUp(t, `mirrors: ${mirrors}`)
    for (const folder of hasOwnDefault ? ['_default', 'own.test'] : ['own.test']) {
      await mkdir(join(certsDir, folder))
      await writeFile(join(certsDir, folder, 'ca.crt'), await readFile(config.trust.serverCa))
    }
    const sync = createHostsTomlSync({ ...quietPorts(), usedRegistries: () => ['a.test'] })
    await sync.write({ config, registries })
    assert.ok((await readdir(certsDir)).includes('a.test'))
    await sync.stop()
    assert.deepEqual([await readdir(certsDir), sync.problem()], [remaining, undefined])
  })

it('updates the copies of a _default that was edited manually', async (t) => {
  const { certsDir, configure, read } = await setUp(t, 'mirrors: {"*": {}}')
  await configure({ usedRegistries: ['a.test'] })
  await writeFile(join(certsDir, '_default/hosts.toml'), '[host."https://cache.test"]\n', { flag: 'a' })
  await configure({ usedRegistries: ['a.test'] })
  assert.deepEqual(Object.keys((await read('a.test')).host), [
    mirror,
    'https://cache.test',
    ...attempts('https://a.test'),
  ])
})

for (const settings of [{ resolveTags: true }, { manageHosts: false }, { blockedRegistries: ['*'] }])
  it(`writes no copy with ${JSON.stringify(settings)}`, async (t) => {
    const { certsDir, configure } = await setUp(t, 'mirrors: {"*": {}}', settings)
    await configure({ usedRegistries: ['a.test'] })
    assert.deepEqual(await readdir(certsDir), ['_default'])
  })

it('tries the registry twice before the mirror, the first time with the usual timeout', async (t) => {
  const { configure, read } = await setUp(t, 'mirrors: {a.test: {}}')
  await configure()
  const { host } = await read('a.test')
  const capabilities = ['pull', 'resolve']
  assert.deepEqual(
    attempts('https://a.test')
      .slice(0, 2)
      .map((url) => ({ ...host[url] })),
    [{ capabilities }, { capabilities, dial_timeout: '6s' }],
  )
})

const mirrors = 'mirrors: {"*": {}, docker.io: {}, "port.test:5000": {endpoint: ["https://cache.test"]}}'
const operatorFiles = {
  'empty.test': 'server = ""\nskip_verify = true\n[host."https://cache.test"]\n',
  'named.test': 'server = "https://named.test"\n[host]\n',
  'replaced.test': 'server = "http://other.test"\ndial_timeout = "9s"\n[host]\n',
  'blocked.test': `${headerOf('k3s')}[host."https://cache.test/v2"]\n`,
}

it('the second entry changes no server, and leaves pushes and logins to it', async (t) => {
  const { config, configure, lay, read } = await setUp(t, mirrors, {}, 'certs.d')
  await lay(operatorFiles)
  const { written } = await configure({ config: { ...config, tagModes: { '*': true } } })
  const servers = () => Promise.all(written.map(async (folder) => ({ ...(await read(folder)), host: {} })))
  const before = await servers()
  await configure()
  assert.deepEqual(await servers(), before)
  const hub = await read('docker.io')
  assert.equal(hub.server, '')
  for (const [url, { capabilities, header = {} }] of Object.entries(hub.host)) {
    assert.ok(Array.isArray(capabilities) && !capabilities.includes('push'), url)
    assert.equal(mirrorOnlyHeader in Object(header), url.startsWith(mirror), url)
  }
})
