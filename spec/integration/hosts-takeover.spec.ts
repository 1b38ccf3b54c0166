import assert from 'node:assert/strict'
import { once } from 'node:events'
import { lstat, mkdir, readdir, readFile, readlink, rm, symlink, writeFile } from 'node:fs/promises'
import { createServer, type Server } from 'node:https'
import type { AddressInfo } from 'node:net'
import { dirname, join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { stringify } from 'yaml'
import { cleanupHosts, configureHosts } from '../../lib/adapters/hosts-toml/configure.ts'
import { parseConfig } from '../../lib/base/config/config-file.ts'
import { parseRegistries } from '../../lib/base/config/registries-file.ts'
import type { Digest } from '../../lib/base/core/digest.ts'
import { initTrust } from '../../lib/cluster/trust/init.ts'
import { type ConnectProxy, startConnectProxy } from '../support/connect-proxy.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import { installedSettings } from '../support/installed.ts'
import { buildImage, type TestImage } from '../support/oci-image.ts'
import { testedReleases } from '../support/scope.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'
import { makeTestAuthority, makeTestCluster } from '../support/test-trust.ts'
import { skipLab } from './containerd-lab.ts'

const releases = skipLab === false ? await testedReleases() : []

/*
 * The registry requires a private CA and a client certificate, and the cache in front of it requires a header. Any pull
 * that works with the operator's own files must still work after `configure` takes them over, even while the local
 * mirror is down. `cleanup` must restore the files.
 */
describe('pulls that worked before configure still work, and cleanup restores the files', {
  skip: skipLab,
}, () => {
  let folder: TempFolder
  let proxy: ConnectProxy
  let image: TestImage
  let files: Readonly<Record<string, string>> = {}
  let cacheUrl = ''
  const servers: Server[] = []
  const asked: string[] = []

  before(async () => {
    folder = await tempFolder('ht')
    image = await buildImage({ seed: 'takeover', layers: [{ sizeBytes: 1000 }] })
    const authority = await makeTestAuthority()
    const nodes = [{ name: 'r.test', addresses: ['127.0.0.1'] }]
    const [credentials] = (await makeTestCluster({ authority, nodes })).values()
    if (credentials === undefined) throw new Error('there are no credentials')
    const { serving, client, serverCaPem } = credentials
    files = { CA: serverCaPem, CERT: client.certPem, KEY: client.keyPem }
    const tls = { cert: serving.certPem, key: serving.keyPem, ca: authority.clientCa.certPem }
    const registry = await serve('registry', { ...tls, requestCert: true, rejectUnauthorized: true })
    const cache = await serve('cache', tls)
    const other = await serve('other registry', tls)
    cacheUrl = `https://127.0.0.1:${cache}`
    proxy = await startConnectProxy({
      address: '127.0.0.1',
      routes: { 'r.test:5000': `127.0.0.1:${registry}`, 'r.test:5001': `127.0.0.1:${other}` },
    })
    await initTrust({ dir: join(folder.path, 'trust'), nodes: [{ name: 'h', addresses: ['127.0.0.1'] }] })
  })
  after(async () => {
    for (const server of servers) server.close().closeAllConnections()
    await proxy?.[Symbol.asyncDispose]()
    await folder?.[Symbol.asyncDispose]()
  })

  async function serve(of: string, tls: object): Promise<number> {
    const server = createServer(tls, async (request, response) => {
      asked.push(of)
      const name = new URL(request.url ?? '', 'https://r').pathname.split('/').at(-1)
      const blob = image.blobs.get((name === '1' ? image.root.digest : name) as Digest)
      const isClosed = of === 'cache' && request.headers['x-token'] !== 'secret'
      if (blob === undefined || isClosed) return void response.writeHead(isClosed ? 403 : 404).end()
      const { mediaType, digest, size } = blob.descriptor
      const head = { 'content-type': mediaType, 'content-length': size, 'docker-content-digest': digest }
      response.writeHead(200, head)
      if (request.method === 'HEAD') response.end()
      else Readable.from(blob.bytes()).pipe(response)
    }).listen(0, '127.0.0.1')
    servers.push(server)
    await once(server, 'listening')
    return (server.address() as AddressInfo).port
  }

  const layouts = (): Readonly<Record<string, Readonly<Record<string, string>>>> => ({
    "certificates in Docker's layout": {
      'r.test:5000/ca.crt': 'CA',
      'r.test:5000/client.cert': 'CERT',
      'r.test:5000/client.key': 'KEY',
    },
    'certificates for every registry': {
      '_default/ca.crt': 'CA',
      '_default/client.cert': 'CERT',
      '_default/client.key': 'KEY',
    },
    'a hosts.toml in the folder with underscores': {
      'r.test_5000_/hosts.toml':
        'server = "https://r.test:5000"\nca = "ca.crt"\nclient = [["c.crt", "c.key"]]\n[host]\n',
      'r.test_5000_/ca.crt': 'CA',
      'r.test_5000_/c.crt': 'CERT',
      'r.test_5000_/c.key': 'KEY',
    },
    'a hosts.toml without a host': {
      'r.test:5000/hosts.toml': 'server = "https://127.0.0.1:9"\n',
      'r.test:5000/ca.crt': 'CA',
      'r.test:5000/client.cert': 'CERT',
      'r.test:5000/client.key': 'KEY',
    },
    'a hosts.toml that names the registry as a host': {
      'r.test:5000/hosts.toml':
        '[host."https://r.test:5000"]\nca = "ca.crt"\nclient = [["client.cert", "client.key"]]\n',
      'r.test:5000/ca.crt': 'CA',
      'r.test:5000/client.cert': 'CERT',
      'r.test:5000/client.key': 'KEY',
    },
    "a link to another registry's directory": {
      'r.test:5000': '-> r.test:5001',
      'r.test:5001/ca.crt': 'CA',
      'r.test:5001/client.cert': 'CERT',
      'r.test:5001/client.key': 'KEY',
    },
    'a cache that wants a header': {
      '_default/hosts.toml': `[host."${cacheUrl}"]\nca = "ca.crt"\n[host."${cacheUrl}".header]\nx-token = "secret"\n`,
      '_default/ca.crt': 'CA',
    },
  })

  async function lay(certsDir: string, layout: Readonly<Record<string, string>>): Promise<void> {
    await rm(certsDir, { recursive: true, force: true })
    for (const [path, text] of Object.entries(layout)) {
      await mkdir(dirname(join(certsDir, path)), { recursive: true })
      if (text.startsWith('-> ')) await symlink(text.slice(3), join(certsDir, path))
      else await writeFile(join(certsDir, path), files[text] ?? text)
    }
  }

  async function tree(certsDir: string): Promise<string[]> {
    return Promise.all(
      (await readdir(certsDir, { recursive: true })).sort().map(async (path) => {
        const stats = await lstat(join(certsDir, path))
        const link = stats.isSymbolicLink() ? await readlink(join(certsDir, path)) : ''
        // A linked directory's link is replaced twice, so its inode returns only if the file system happens to reuse it.
        const inode = link !== '' && dirname(path) === '.' ? '' : stats.ino
        return `${path} ${stats.mode} ${inode} ${stats.isFile() ? await readFile(join(certsDir, path), 'utf8') : link}`
      }),
    )
  }

  for (const [index, release] of releases.entries()) {
    it(`with containerd ${release.series}`, { skip: release.skip }, async () => {
      const certsDir = join(folder.path, `certs-${index}`)
      const dir = join(folder.path, `cd-${index}`)
      const env = { HTTPS_PROXY: proxy.url, NO_PROXY: '127.0.0.1' }
      const containerd: TestContainerd = await startContainerd({ dir, env, release })
      let pulls = 0
      /** Pulls, and returns the servers that were contacted or the error text. */
      const pull = async (): Promise<string> => {
        asked.length = 0
        pulls += 1
        const name = `r.test:5000/team/app-${pulls}:1`
        const args = ['content', 'fetch', '--hosts-dir', certsDir, name]
        return containerd.ctr(...args).then(
          () => `from the ${[...new Set(asked)].join()}`,
          (error: unknown) => `failed: ${String(error).slice(-200)}`,
        )
      }
      try {
        const text = `trust: {dir: trust/h}\ncertsDir: ${certsDir}\nregistry: {listen: "127.0.0.1:1"}\n`
        const configs = [text, `${text}resolveTags: true\n`, text + stringify(installedSettings)].map(
          (yaml) => parseConfig(yaml, 'c.yaml', { hostname: 'h', folder: folder.path }),
        )
        const registries = parseRegistries('mirrors: {"r.test:5000": , "r.test:5001": }', 'r.yaml')
        let worked = 0
        for (const [what, layout] of Object.entries(layouts())) {
          await lay(certsDir, layout)
          const original = await tree(certsDir)
          const before = await pull()
          if (before.startsWith('from')) worked += 1
          for (const config of configs) {
            await configureHosts({ config, registries })
            const after = await pull()
            if (before.startsWith('from')) assert.equal(after, before, what)
            await cleanupHosts({ certsDir })
            assert.deepEqual(await tree(certsDir), original, what)
          }
        }
        assert.ok(worked >= 4, 'hardly anything worked before')
      } finally {
        await containerd.kill()
      }
    })
  }
})
