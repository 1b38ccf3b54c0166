// Registries whose token realm or redirect leads to the node's loopback, with and without containerd's destination policy.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFile, rm } from 'node:fs/promises'
import type { RequestListener } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { startContainerd, type TestContainerd } from '../support/containerd.ts'
import { containerdReleases, enforcesDestinations } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { runToEnd, startOwned } from '../support/processes.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { guest, startAdmissionLab } from './admission-lab.ts'
import { bootPort, startBootLab, waiting } from './boot-lab.ts'
import { besideKubelet, type Lab, type LabNode, registry, skipLab, startLab } from './containerd-lab.ts'
import { secrets } from './login-registry.ts'
import { skipPrefetch } from './prefetch-lab.ts'
import { startTokenRegistry } from './private-lab.ts'
import { imageOf, outlook } from './private-nodes.ts'

const releases = (await containerdReleases()).filter(({ skip }) => skip === false)
const lenient = releases.findLast((release) => !enforcesDestinations(release))
const strict = releases.findLast(enforcesDestinations)
const skipStrict = strict === undefined && 'no containerd here has a destination policy'

async function serve(lab: Lab, cleanup: AsyncDisposableStack, listener: RequestListener): Promise<string> {
  const read = (name: string) => readFile(join(lab.cluster.dir, name))
  const server = createServer({ cert: await read('tls.crt'), key: await read('tls.key') }, listener)
  const [address] = lab.upstream.host.split(':')
  await once(server.listen(0, address), 'listening')
  cleanup.defer(() => void server.close().closeAllConnections())
  return `${address}:${(server.address() as AddressInfo).port}`
}

describe("a registry that leads to the node's loopback", { skip: skipLab }, () => {
  const cleanup = new AsyncDisposableStack()
  let lab: Lab
  /** Machines without Starling, in the order of the lab's nodes. */
  const controls: TestContainerd[] = []
  /** The user agents that have reached the service on loopback. */
  const visitors = new Set<string | undefined>()
  let service = ''

  before(async () => {
    const used = [lenient, strict].flatMap((release) => release ?? [])
    lab = cleanup.use(
      await startLab({
        nodes: used.length,
        cri: true,
        envOf: besideKubelet,
        releaseOf: (index) => used[index],
        configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
      }),
    )
    const guarded = cleanup.use(await startTokenRegistry(lab))
    service = await serve(lab, cleanup, ({ url = '', headers }, response) => {
      visitors.add(headers['user-agent']?.split('/')[0])
      const target = url.startsWith('/token') ? guarded.host : lab.upstream.host
      response.writeHead(307, { location: `https://${target}${url}` }).end()
    })
    // The first part of a repository's name selects the step that leads to the service.
    const front = await serve(lab, cleanup, ({ url = '', headers }, response) => {
      const redirect = (host: string) => response.writeHead(307, { location: `https://${host}${url}` }).end()
      if (url.startsWith('/v2/realm/') && headers.authorization === undefined)
        response.writeHead(401, { 'www-authenticate': `Bearer realm="https://${service}/token"` }).end()
      else redirect(/^\/v2\/(?:redirect\/|layers\/.*\/blobs\/)/.test(url) ? service : 'upstream.test:5001')
    })
    lab.proxy.pin(registry, front)
    lab.proxy.pin('upstream.test:5001', lab.upstream.host)
    for (const [index, release] of used.entries()) {
      const dir = join(lab.cluster.dir, `control-${index}`)
      const env = { HTTPS_PROXY: lab.proxy.url, SSL_CERT_FILE: join(lab.cluster.dir, 'ca.crt') }
      const control = await startContainerd({ dir, env, release, cri: { certsDir: join(dir, 'certs.d') } })
      cleanup.defer(() => control.kill())
      controls.push(control)
    }
  })
  after(() => cleanup.disposeAsync())

  /** Returns the image ID, or the error. */
  async function pull(containerd: TestContainerd | undefined, name: string): Promise<string> {
    using cri = openCri(containerd?.socket ?? '')
    return await cri.pull(name).catch(String)
  }

  async function push(repository: string, seed = 'first') {
    const image = await imageOf(`${repository} ${seed}`)
    await lab.push(`${repository}:1`, image)
    return { name: `${registry}/${repository}:1`, id: image.config.digest }
  }

  const namesCause = (text: string | undefined) =>
    text?.includes(`https://${service} (a loopback address), which the destination policy forbids`) === true

  async function problemsOf({ starling }: LabNode, code: string) {
    const { problemDetails = [] } = await starling.ops<StatusView>('status')
    return problemDetails.filter((problem) => problem.code === code)
  }

  for (const way of ['realm', 'redirect'])
    it(`a ${way} works with an older containerd, and the image stays private`, async () => {
      const node = lab.node(0)
      for (const seed of ['first', 'moved']) {
        const { name, id } = await push(`${way}/app`, seed)
        assert.deepEqual([await pull(controls[0], name), await pull(node.containerd, name)], [id, id])
      }
      const name = `${registry}/${way}/app:1`
      const isReported = async () =>
        (await problemsOf(node, 'PRIVATE_UNVERIFIED')).some(({ message }) => namesCause(message))
      await eventually(isReported, waiting)
      assert.equal(await outlook(node, name), 'unverified')
      assert.deepEqual(await problemsOf(node, 'REGISTRY_UNREACHABLE'), [])
      const { steps, fix } = await node.starling.ops<ExplainView>(`explain/${name}`)
      assert.ok(steps.some(({ text }) => namesCause(text)))
      assert.match(fix ?? '', /^replace https:/i)
      const { bin, configFile } = node.starling
      const env = { HTTPS_PROXY: lab.proxy.url, NODE_EXTRA_CA_CERTS: join(lab.cluster.dir, 'ca.crt') }
      const { stdout } = await runToEnd(process.execPath, [bin, 'check', '--config', configFile], { env })
      assert.ok(namesCause(stdout.replaceAll(/\s+/g, ' ')), stdout)
      assert.deepEqual([...visitors], ['containerd'])
    })

  for (const way of ['realm', 'redirect', 'layers'])
    it(`names the policy that blocks the step "${way}"`, { skip: skipStrict }, async () => {
      const node = lab.node(1)
      const { name } = await push(`${way}/blocked`)
      visitors.clear()
      assert.match(await pull(controls[1], name), /destination policy/)
      let error = await pull(node.containerd, name)
      const isReported = async () =>
        (await problemsOf(node, 'PULL_FAILING')).some(
          ({ message, fix, images }) =>
            images?.includes(name) && namesCause(message) && fix?.includes('enforce_destination_policy'),
        )
      await eventually(isReported, waiting)
      // Containerd reports the first entry's error for a download, so only the retry shows the cause.
      if (way === 'layers') error = await pull(node.containerd, name)
      assert.ok(namesCause(error), error)
      assert.match(error, /enforce_destination_policy/)
      assert.doesNotMatch(error, /imagePullSecrets|proxy/)
      const { fix } = await node.starling.ops<ExplainView>(`explain/${name}`)
      if (way !== 'layers') assert.match(fix ?? '', /enforce_destination_policy/)
      assert.deepEqual([...visitors], [])
    })

  it('serves no image of an older containerd to one that blocks its realm', {
    skip: skipStrict,
  }, async () => {
    assert.ok(namesCause(await pull(lab.node(1).containerd, `${registry}/realm/app:1`)))
  })
})

it('a public image needs credentials once its repository is private, although its token service has moved to loopback', {
  skip: skipPrefetch,
}, async () => {
  await using cleanup = new AsyncDisposableStack()
  const world = await startAdmissionLab(cleanup, releases[0])
  const { first, second, host, control, upstream } = world
  const { name, config, root, repository, set } = await world.holdPublic('diverted/app')
  const realmHost = upstream.host
  set({ realmHost })
  for (const node of [first, control]) assert.equal(await world.pullOn(node, name), config.digest)
  set({ realmHost, admits: 'valid' })
  for (const reference of [name, `${registry}/${repository}@${root.digest}`]) {
    const outcomes = await Promise.all([
      ...[first, second].map((node) => world.withRetry(node, reference, guest)),
      ...[host, control].map((node) => world.pullOn(node, reference)),
    ])
    assert.deepEqual(outcomes, Array(4).fill('failed'), reference)
  }
  for (const node of [second, host, control])
    assert.equal(await world.pullOn(node, name, secrets.valid), config.digest)
})

it('a boot entry on loopback leaves a registry in a private network to its own address class', {
  skip: skipLab || skipWithoutNamespaces() || skipStrict,
}, async () => {
  assert.ok(strict)
  await using cleanup = new AsyncDisposableStack()
  const boot = cleanup.use(await startBootLab(1))
  const node = await boot.addNewNode(strict)
  // This stands for the NodePort, and for a service of the node that writes a line for each connection.
  const script = `const net = require('node:net')
    net.createServer((client) => require('node:stream').pipeline(client, net.connect(${bootPort}, '${boot.serving.starling.address}'), client, () => {}))
      .listen(${bootPort}, '127.0.0.1', () => net.createServer((client) => console.log(client.destroy() && 'visit'))
      .listen(5006, '127.0.0.1', () => console.log('ready')))`
  const [file = '', ...args] = boot.network.commandFor(2, process.execPath, ['--eval', script])
  const relay = startOwned(file, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  cleanup.defer(() => void relay.kill())
  let output = ''
  relay.stdout?.on('data', (chunk) => {
    output += chunk
  })
  await eventually(() => output.includes('ready'), waiting)
  const guarded = cleanup.use(await startTokenRegistry(boot.lab))
  const host = await serve(boot.lab, cleanup, ({ url = '', headers }, response) => {
    const realm = url.startsWith('/v2/local/') ? '127.0.0.1:5006' : guarded.host
    const challenge = `Bearer realm="https://${realm}/token"${headers.authorization ? ',error="insufficient_scope"' : ''}`
    if (url.startsWith('/v2/team/') || url.startsWith('/v2/local/'))
      response.writeHead(401, { 'www-authenticate': challenge }).end()
    else response.writeHead(307, { location: `https://${boot.lab.upstream.host}${url}` }).end()
  })
  const errorOf = (repository: string) => node.pull(`${host}/${repository}:1`).then(() => '', String)

  await rm(join(boot.lab.cluster.dir, node.name, 'certs.d', '_default'), { recursive: true })
  assert.match(await errorOf('team/app'), /pull access denied/)
  assert.match(await errorOf('local/app'), /destination policy/)

  await node.useEntry(boot.keys.full, `127.0.0.1:${bootPort}`)
  const image = await imageOf('behind the entry')
  await boot.lab.push('open/app:1', image)
  assert.equal((await node.pull(`${host}/open/app:1`, pullSecret)).id, image.config.digest)
  await assert.rejects(node.pull(`${host}/open/absent:1`), /: not found$/)
  const error = await errorOf('team/app')
  assert.match(error, /starling: the registry has failed .*imagePullSecrets/)
  assert.doesNotMatch(error, /destination policy/)
  // The public name is behind the proxy, so a redirect to it would pass, and then allow its realm on loopback.
  boot.lab.proxy.pin(registry, host)
  await assert.rejects(node.pull(`${registry}/local/app:1`))
  assert.equal(output, 'ready\n')
})
