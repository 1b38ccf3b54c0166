// Hosts after a plain `starling install`, compared with a host that has only containerd.

import assert from 'node:assert/strict'
import { mkdir, readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { hasLiveHolder } from '../support/cluster/views.ts'
import { type ConnectProxy, startConnectProxy } from '../support/connect-proxy.ts'
import { releasePath } from '../support/containerd-release.ts'
import { containerdSettings } from '../support/containerd-settings.ts'
import { openCri, type PullSecret } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { type PlainMachine, plainMachine } from '../support/plain-machine.ts'
import { skipWithout } from '../support/requirements.ts'
import { testedReleases } from '../support/scope.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { registry, writeRegistryCertificates } from './containerd-lab.ts'
import { type LoginRegistry, secrets, startLoginRegistry } from './login-registry.ts'

const starling = ['/opt/node/node', '/opt/starling/bin/starling.js'] as const
const certsDir = '/etc/containerd/certs.d'
const layerBytes = 1e6
const waiting = { timeoutMs: 60_000, intervalMs: 200 }
const release = (await testedReleases()).findLast(({ skip }) => !skip)

describe('hosts with the defaults of starling install', {
  skip:
    (release === undefined && 'containerd is missing') ||
    skipWithout('unshare', 'nsenter') ||
    skipWithoutNamespaces(),
}, () => {
  const undo = new AsyncDisposableStack()
  let dir: string
  let upstream: LoginRegistry
  let proxy: ConnectProxy
  let [server, agent, control] = [] as unknown as [PlainMachine, PlainMachine, PlainMachine]

  before(async () => {
    assert.ok(release)
    const path = releasePath(release)
    dir = undo.use(await tempFolder('defaults')).path
    const network = undo.use(await namespaceNetwork(3))
    const address = network.hostAddress
    const { caFile, tls } = await writeRegistryCertificates(dir, address)
    upstream = undo.use(await startLoginRegistry(tls, address))
    proxy = undo.use(await startConnectProxy({ address, routes: { [registry]: upstream.host } }))
    const program = dirname(dirname(await builtBin()))
    const settings = containerdSettings({
      dir: '/run/containerd',
      root: '/var/lib/containerd',
      socket: '/run/containerd/containerd.sock',
      major: Number.parseInt(release.series, 10),
      cri: { certsDir },
    })
    async function startMachine(name: string, index: number): Promise<PlainMachine> {
      await mkdir(join(dir, name))
      const machine = undo.use(await plainMachine(join(dir, name), network, index, program, path))
      await machine.type('rm', '-rf', '/etc/containerd')
      await machine.type('mkdir', '-p', `${certsDir}/${registry}`)
      await machine.run('tee', ['/etc/containerd/config.toml'], settings)
      await machine.run('tee', [`${certsDir}/${registry}/ca.crt`], await readFile(caFile, 'utf8'))
      // The registry's name resolves only at the proxy, which only containerd knows.
      await machine.startContainerd({ HTTPS_PROXY: proxy.url.replace('//', `//${name}:proxy-password@`) })
      return machine
    }
    server = await startMachine('server', 0)
    agent = await startMachine('agent', 1)
    control = await startMachine('control', 2)
    const output = await server.type(...starling, 'install', 'server')
    assert.doesNotMatch(output, /proxy-password/)
    const token = await server.type('cat', '/var/lib/starling/server/node-token')
    const words = ['install', 'agent', `--server=https://${network.addressOf(0)}:9345`, '--token-file=-']
    const joined = await agent.run(starling[0], [starling[1], ...words], token)
    assert.equal(joined.code, 0, joined.stderr)
  })
  after(() => undo.disposeAsync())

  async function pull(machine: PlainMachine, name: string, secret?: PullSecret): Promise<string> {
    using cri = openCri(machine.containerdSocket)
    return await cri.pull(name, secret).catch(() => 'failed')
  }

  /** Pulls on the agent, which must get the same result as the host without Starling. */
  async function pullOnBoth(name: string, secret?: PullSecret): Promise<string> {
    const [result, expected] = await Promise.all([pull(agent, name, secret), pull(control, name, secret)])
    assert.equal(result, expected, name)
    return result
  }

  async function push(repository: string, admits: 'anyone' | 'valid', seed = repository) {
    const image = await buildImage({ seed, layers: [{ sizeBytes: layerBytes }] })
    upstream.rules.set(repository, { scheme: 'Basic', admits, refusal: 401 })
    upstream.push(repository, image)
    const name = `${registry}/${repository}`
    return { id: image.config.digest, byTag: `${name}:1`, byDigest: `${name}@${image.root.digest}` }
  }

  async function seed(repository: string, admits: 'anyone' | 'valid') {
    const image = await push(repository, admits)
    assert.equal(await pull(server, image.byTag, secrets.valid), image.id)
    const where = () => agent.type(...starling, 'where', image.byTag, '--output=json')
    await eventually(async () => hasLiveHolder(JSON.parse(await where())), waiting)
    return image
  }

  const breakRegistry = (repository: string) =>
    upstream.rules.set(repository, { scheme: 'Basic', admits: 'none', refusal: 401, failsAt: 'challenge' })

  it("serve a peer's private image only to a client with valid credentials", async () => {
    const { id, byTag, byDigest } = await seed('team/private', 'valid')
    for (const name of [byTag, byDigest])
      for (const secret of [undefined, secrets.expired])
        assert.equal(await pullOnBoth(name, secret), 'failed')
    const before = proxy.bytesOf('agent')
    assert.equal(await pullOnBoth(byTag, secrets.valid), id)
    assert.ok(proxy.bytesOf('agent') - before < layerBytes, 'the layer comes from the peer')
  })

  it('serve the new build of a tag that was pushed again', async () => {
    await seed('open/moved', 'anyone')
    const { id, byTag } = await push('open/moved', 'anyone', 'second build')
    assert.equal(await pullOnBoth(byTag), id)
  })

  it("learn through containerd's proxy that an image is public, and serve it in an outage", async () => {
    const { id, byTag } = await seed('open/app', 'anyone')
    const reasonOf = async () =>
      JSON.parse(await agent.type(...starling, 'images', '--search=open/app', '--output=json'))[0]
        .withoutRegistry.reason
    await eventually(async () => (await reasonOf()) === 'public', waiting)
    breakRegistry('open/app')
    assert.deepEqual([await pull(agent, byTag), await pull(control, byTag)], [id, 'failed'])
    assert.equal(await agent.type('stat', '--format=%a', '/etc/starling/proxy.env'), '600\n')
  })

  it("keep the operator's files at an uninstallation, and the cluster's keys until it is confirmed", async () => {
    const name = 'images.test/team/archived:1'
    const archive = join(dir, 'app.tar')
    await writeOciArchive(archive, [
      { name, image: await buildImage({ seed: name, layers: [{ sizeBytes: 1000 }] }) },
    ])
    const own = ['/var/lib/starling/images/app.tar', '/var/lib/starling/server/state.json.backup']
    await server.type('mkdir', '-p', '/var/lib/starling/images')
    for (const path of own) await server.type('cp', archive, path)
    await server.run('tee', ['--append', '/etc/starling/registries.yaml'], '# edited\n')
    await eventually(
      async () => (await server.type('ctr', '-n', 'k8s.io', 'images', 'ls')).includes(name),
      waiting,
    )

    const refused = await server.run(starling[0], [starling[1], 'uninstall'])
    assert.match(refused.stderr, /the cluster's keys.*--yes/s)
    assert.equal(refused.code, 1)
    await server.type(...starling, 'where', name)

    const output = await server.type(...starling, 'uninstall', '--yes')
    const kept = ['/etc/starling/registries.yaml', ...own]
    const left = await server.type('find', '/etc/starling', '/var/lib/starling', '!', '-type', 'd')
    assert.deepEqual(left.trim().split('\n').sort(), kept)
    assert.deepEqual(output.match(/^\S+(?=: kept)/gm)?.sort(), kept)
    for (const path of own) await server.type('cmp', archive, path)
  })
})
