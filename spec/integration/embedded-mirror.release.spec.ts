import assert from 'node:assert/strict'
import { once } from 'node:events'
import { copyFile, mkdir, readFile, writeFile } from 'node:fs/promises'
import { createServer as createPlainServer } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { after, before, describe, it } from 'node:test'
import { parse } from 'smol-toml'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import { contactedHosts, embeddedTable, headerOf, startK3s } from '../adapters/hosts-toml/k3s-model.ts'
import { makeForeignCertificate } from '../cluster/trust/foreign-pki.ts'
import { createContainer } from '../support/containers.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { writeDockerArchive } from '../support/oci-files.ts'
import { buildImage, type TestImage } from '../support/oci-image.ts'
import { runToEnd } from '../support/processes.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { type Lab, type LabNode, madeUp, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { type PasswordRegistry, pull, startTokenRegistry } from './private-lab.ts'
import { imageOf, outlook } from './private-nodes.ts'

const waits = { timeoutMs: 60_000, intervalMs: 200 }

/** Stands in for an embedded mirror that holds nothing. It records the names of its clients. */
async function startEmbeddedMirror(dataDir: string) {
  const { certPem: cert, keyPem: key } = await makeForeignCertificate({ name: 'rke2', ips: ['127.0.0.1'] })
  const agent = join(dataDir, 'agent')
  await mkdir(agent)
  await writeFile(join(agent, 'server-ca.crt'), cert)
  await copyFile(join(agent, 'server-ca.crt'), join(agent, 'client-rke2-controller.crt'))
  await writeFile(join(agent, 'client-rke2-controller.key'), key, { mode: 0o600 })
  const clients = new Set<string>()
  const server = createServer({ cert, key }, ({ headers }, response) => {
    clients.add(headers['user-agent']?.split('/')[0] ?? '')
    response.writeHead(404).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    clients,
    table: embeddedTable('rke2', `127.0.0.1:${(server.address() as AddressInfo).port}`, dataDir),
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

/** A mirror that serves one image by digest, to any client. */
async function startPullOnlyMirror({ blobs }: TestImage) {
  const server = createPlainServer(({ url = '' }, response) => {
    const blob = [...blobs].find(([digest]) => url.includes(digest))?.[1]
    if (blob === undefined) return void response.writeHead(404).end()
    const { mediaType, digest, size } = blob.descriptor
    response.writeHead(200, {
      'content-type': mediaType,
      'content-length': size,
      'docker-content-digest': digest,
    })
    Readable.from(blob.bytes()).pipe(response)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    table: `[host."http://127.0.0.1:${(server.address() as AddressInfo).port}"]\n  capabilities = ["pull"]\n`,
    [Symbol.dispose]: () => server.close().closeAllConnections(),
  }
}

describe("RKE2's hosts.toml with a disabled default endpoint", { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  const endpoint = `[host."https://${registry}/v2"]\n  capabilities = ["pull", "resolve"]\n`
  const deleted = `${registry}/open/deleted:1`
  const oldImport = `${registry}/team/imported:1`
  const runtime = `${madeUp}/rancher/rke2-runtime:1`
  const hubAlias = 'registry-1.docker.io'
  let lab: Lab
  let upstream: PasswordRegistry
  let embedded: Awaited<ReturnType<typeof startEmbeddedMirror>>
  let [first, second, third] = [] as unknown as [LabNode, LabNode, LabNode]
  /** The paths for which the registry responds with an error, and its status. */
  let failing: readonly [RegExp, number] | undefined

  const certsDirOf = ({ starling }: LabNode) => join(starling.dir, 'certs.d')
  const hostsOf = (node: LabNode, name = registry) =>
    readFile(join(certsDirOf(node), name, 'hosts.toml'), 'utf8')
  const codesOf = async ({ starling }: LabNode) =>
    (await starling.ops<StatusView>('status')).problemDetails?.map(({ code }) => code) ?? []
  const shows = (node: LabNode, name: string, reason: string) =>
    eventually(async () => (await outlook(node, name)) === reason, { ...waits, what: `${name} is ${reason}` })

  async function push(repository: string, image?: TestImage): Promise<string> {
    await lab.upstream.store(repository, '1', image ?? (await imageOf(repository)))
    return `${registry}/${repository}:1`
  }

  before(async () => {
    const settings = {
      ...installedSettings,
      ...managedHosts,
      'disable-default-registry-endpoint': true,
    }
    lab = cleanup.use(
      await startLab({
        cri: true,
        started: 0,
        mirrors: [registry, madeUp, hubAlias],
        configure: (config) => ({ ...config, ...settings }),
      }),
    )
    ;[first, second, third] = [lab.node(0), lab.node(1), lab.node(2)]
    const intercept = async (path: string) => (failing?.[0].test(path) ? failing[1] : undefined)
    upstream = cleanup.use(await startTokenRegistry(lab, { intercept }))
    embedded = cleanup.use(await startEmbeddedMirror(lab.cluster.dir))
    for (const node of lab.nodes) {
      lab.proxy.redirect(node.starling.name, upstream.host)
      await startK3s(
        certsDirOf(node),
        { [registry]: embedded.table + endpoint, [madeUp]: embedded.table },
        'rke2',
      )
    }
    await pull(first, await push('open/deleted'))
    await lab.import(0, runtime, await imageOf('runtime'))
    const imported = await imageOf('imported')
    await lab.import(0, oldImport, imported)
    await pull(first, await push('team/imported', imported), pullSecret)
    failing = [/deleted|imported/, 404]
    await Promise.all(lab.nodes.map(({ starling }) => starling.start()))
    await lab.cluster.waitWhole()
  })
  after(() => cleanup.disposeAsync())

  async function assertPrivate(repository: string): Promise<void> {
    const image = await imageOf(repository)
    const name = await push(repository, image)
    await pull(first, name, pullSecret)
    for (const query of [name, ...image.blobs.keys()]) await waitHolders(second.starling, query, ['node-1'])
    await assert.rejects(pull(second, name))
    await assert.rejects(pull(second, `${registry}/${repository}@${image.root.digest}`))
    upstream.forget()
    await pull(second, name, pullSecret)
    assert.ok(!upstream.requests().includes('GET blobs 200'))
    await createContainer(second.containerd, name)
  }

  it('lets the explicit endpoint authorize private images, and never queries the embedded mirror', async () => {
    await assertPrivate('team/app')
    assert.deepEqual([...embedded.clients], ['containerd'])
  })

  it('reports the embedded mirror on every node without failing', async () => {
    const { code, stdout } = await second.starling.cli('status', '--wait', '1m', '--output', 'json')
    assert.equal(code, 0)
    for (const { problems } of (JSON.parse(stdout) as ClusterHealthView).nodes)
      assert.partialDeepStrictEqual(problems, [{ code: 'EMBEDDED_MIRROR_ON' }])
    assert.ok(!(await codesOf(first)).includes('PRIVATE_UNVERIFIED'))
  })

  it('lists the images that depend on the embedded mirror', async () => {
    const open = await push('open/app')
    await pull(first, open)
    await shows(second, open, 'public')
    await shows(second, deleted, 'private')
    const { bin, configFile } = second.starling
    const env = { HTTPS_PROXY: lab.proxy.url }
    const { stdout } = await runToEnd(
      process.execPath,
      [bin, 'check', '--config', configFile, '--output', 'json'],
      { env, timeoutMs: waits.timeoutMs },
    )
    assert.deepEqual(
      [deleted, oldImport, runtime, open].map((name) => stdout.includes(`"${name}: `)),
      [true, true, true, false],
    )
  })

  it('serves a tag in an outage that one node pulled and another has from an archive', async (test) => {
    const image = await buildImage({ seed: 'both', layers: [{ sizeBytes: 1000, gzip: true }] })
    const name = await push('open/both', image)
    const archive = join(lab.cluster.dir, 'both.tar')
    await pull(first, name)
    await writeDockerArchive(archive, name, image)
    await second.containerd.ctr('images', 'import', '--no-unpack', archive)
    await eventually(async () => {
      const images = await third.starling.ops<ImageView[]>('images')
      return images.filter((one) => one.reference === name && one.withoutRegistry?.pullable).length === 2
    }, waits)
    failing = [/^/, 503]
    test.after(() => {
      failing = undefined
    })
    await pull(third, name)
  })

  it('is restored exactly when the node stops', async () => {
    await third.starling.stop()
    assert.equal(await hostsOf(third), `${headerOf('rke2')}\n${embedded.table}${endpoint}`)
    assert.equal(await hostsOf(third, madeUp), `${headerOf('rke2')}\n${embedded.table}`)
  })

  it('keeps its policy after the embedded mirror is turned off', async () => {
    for (const node of [first, second]) {
      // The node may write to a directory while this replaces it.
      await eventually(() => startK3s(certsDirOf(node), { [registry]: endpoint }, 'rke2').then(() => true))
      await eventually(async () => {
        assert.ok((await hostsOf(node)).includes(node.starling.registryUrl))
        assert.ok((await hostsOf(node, madeUp)).includes(`server = "${node.starling.registryUrl}"`))
        return !(await codesOf(node)).includes('EMBEDDED_MIRROR_ON')
      }, waits)
    }
    await assertPrivate('team/later')
    await pull(second, runtime)
  })

  it("shares images under Docker Hub's other name, and does not block docker.io with it", async () => {
    const name = `${hubAlias}/team/alias:1`
    await lab.import(0, name, await imageOf('alias'))
    await waitHolders(second.starling, name, ['node-1'])
    await pull(second, name)
    const routeTo = async (host: string) => contactedHosts(parse(await hostsOf(second, host)), 'fork')
    const { registryUrl } = second.starling
    assert.deepEqual(await routeTo(hubAlias), [registryUrl])
    const secondEntry = [
      `https://${hubAlias}#attempt-1`,
      `https://${hubAlias}#attempt-2`,
      `${registryUrl}/after`,
    ]
    assert.deepEqual(await routeTo('docker.io'), [registryUrl, ...secondEntry, 'registry'])
  })

  it('serves a public image in an outage that was pulled by digest through a pull-only mirror', async (test) => {
    const image = await imageOf('by digest')
    await push('open/pinned', image)
    const name = `${registry}/open/pinned@${image.root.digest}`
    {
      using mirror = await startPullOnlyMirror(image)
      for (const node of [first, second]) {
        const files = { [registry]: mirror.table + endpoint }
        await eventually(() => startK3s(certsDirOf(node), files, 'rke2').then(() => true))
        await eventually(async () => (await hostsOf(node)).includes(node.starling.registryUrl), waits)
      }
      await pull(first, name)
      await createContainer(first.containerd, name)
      await shows(second, name, 'public')
    }
    failing = [/^/, 503]
    test.after(() => {
      failing = undefined
    })
    await pull(second, name)
  })
})
