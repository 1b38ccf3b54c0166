import assert from 'node:assert/strict'
import { copyFile, mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { hasLiveHolder } from '../support/cluster/views.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { runNpm } from '../support/npm.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { runOrFail } from '../support/processes.ts'
import { librariesOf } from '../support/program-files.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'
import { bootSystemdHost, type SystemdHost, skipWithoutCgroup2 } from '../support/systemd-host.ts'
import { findSystemdTree } from '../support/systemd-tree.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { environmentFile, proxyUnits, unitText } from '../tools/cluster-installer/proxy-units.ts'

const tree = await findSystemdTree()
const skip = 'missing' in tree ? tree.missing : skipWithoutNamespaces() || skipWithoutCgroup2()
const waiting = { timeoutMs: 60_000, intervalMs: 100 }

describe('starling install on minimal hosts with real systemd', { skip }, () => {
  const undo = new AsyncDisposableStack()
  let dir: string
  let serverUrl: string
  let current: string
  let server: SystemdHost
  let agent: SystemdHost
  let untouched: string[]
  let images = 0
  const onBoth = <T>(act: (host: SystemdHost) => Promise<T>) => Promise.all([server, agent].map(act))
  const unitProperty = (host: SystemdHost, unit: string, name: string) =>
    host.type('systemctl', 'show', '--value', '--property', name, unit)
  const startOf = (host: SystemdHost, unit: string) => unitProperty(host, unit, 'InvocationID')
  const statusOf = async (host: SystemdHost): Promise<StatusView> =>
    JSON.parse((await host.run(['starling', 'status', '--output', 'json'])).stdout)
  const filesOf = (host: SystemdHost) =>
    host.type(
      'sh',
      '-c',
      `find /etc /var/lib -path '*starling*' -o -path '/etc/containerd*' -o -path '/etc/systemd/*' | sort
       sha256sum /etc/containerd/config.toml`,
    )

  async function pack(bin: string, name: string): Promise<string> {
    const target = join(dir, name)
    await mkdir(target)
    const { stdout } = await runNpm(['pack', '--silent', dirname(dirname(bin))], { cwd: target })
    return join(target, stdout.trim())
  }

  /** The hosts have no route to a package registry, so npm runs outside them. */
  const npmInstall = ({ usrLocal }: SystemdHost, ...packages: readonly string[]) =>
    runNpm(['install', '--global', '--prefix', usrLocal, '--prefer-offline', '--no-audit', ...packages])

  /** Gives both hosts the same packages. Hard links are much faster than a second run of npm. */
  async function npmInstallBoth(...packages: readonly string[]): Promise<void> {
    await npmInstall(server, ...packages)
    await runOrFail('sh', [
      '-c',
      'rm -rf "$1"/* && cp --archive --link "$0"/* "$1"',
      server.usrLocal,
      agent.usrLocal,
    ])
  }

  /** Installs the server and then the agent, and returns what they printed. */
  async function installBoth(): Promise<string[]> {
    const first = await server.run(['starling', 'install', 'server', '--restart-containerd'])
    assert.equal(first.code, 0, first.stderr)
    const token = await server.type('cat', '/var/lib/starling/server/node-token')
    const words = ['install', 'agent', '--server', serverUrl, '--token-file', '-', '--restart-containerd']
    const second = await agent.run(['starling', ...words], token)
    assert.equal(second.code, 0, second.stderr)
    return [first, second].map(({ stdout, stderr }) => stdout + stderr)
  }

  /** Pulls a new image as a kubelet does. No registry has it, so it can come only from the peer. */
  async function pullFromPeer(holder: SystemdHost, puller: SystemdHost): Promise<void> {
    images += 1
    const name = `images.test/team/app:${images}`
    const image = await buildImage({ seed: name, layers: [{ sizeBytes: 1e6 }] })
    await writeOciArchive(join(holder.usrLocal, 'image.tar'), [{ name, image }])
    await holder.type('ctr', '-n', 'k8s.io', 'images', 'import', '/usr/local/image.tar')
    const where = () => puller.type('starling', 'where', name, '--output', 'json')
    await eventually(async () => hasLiveHolder(JSON.parse(await where())), { ...waiting, what: name })
    using cri = openCri(puller.pathOf('/run/containerd/containerd.sock'))
    await cri.pull(name)
  }

  async function uninstallBoth(): Promise<void> {
    await onBoth(async (host) => {
      const before = await startOf(host, 'containerd')
      await host.type('starling', 'uninstall', '--yes', '--restart-containerd')
      assert.notEqual(await startOf(host, 'containerd'), before)
      assert.equal(await unitProperty(host, 'containerd', 'ActiveState'), 'active\n')
      assert.equal(await host.type('systemctl', 'list-units', '--all', '--no-legend', 'starling*'), '')
    })
    assert.deepEqual(await onBoth(filesOf), untouched)
  }

  before(async () => {
    if ('missing' in tree) return
    dir = undo.use(await tempFolder('systemd')).path
    const network = undo.use(await namespaceNetwork(2))
    serverUrl = `https://${network.addressOf(0)}:9345`
    const boot = async (name: string, index: number) =>
      undo.use(await bootSystemdHost({ name, dir: join(dir, name), tree: tree.path, network, index }))
    ;[server, agent] = await Promise.all([boot('server', 0), boot('agent', 1)])
    untouched = await onBoth(filesOf)
    current = await pack(await builtBin(), 'current')
    await npmInstallBoth(current, `node-linux-${process.arch}@${process.versions.node}`)
  })
  after(() => undo.disposeAsync())

  it('systemd gives a service the proxy that a pod reads from its files', async () => {
    for (const sample of proxyUnits) {
      const command = 'Type=oneshot\nExecStart=env -0\nStandardOutput=truncate:/run/variables\n'
      await writeFile(server.pathOf('/run/systemd/system/proxy.service'), unitText(sample) + command)
      await writeFile(server.pathOf(environmentFile), sample.file ?? '')
      await server.type(
        'sh',
        '-c',
        'systemctl daemon-reload && systemctl reset-failed && systemctl start proxy',
      )
      const variables = (await server.type('cat', '/run/variables')).split('\0')
      const found = variables.filter((one) => /^\w+_PROXY=/.test(one)).map((one) => one.split(/=(.*)/s, 2))
      assert.deepEqual(Object.fromEntries(found), sample.expected, sample.title)
    }
  })

  it('names the one package that Node.js needs and a minimal system lacks', async () => {
    const { code, stderr } = await server.run(['starling', 'version'])
    assert.equal(code, 1)
    assert.match(stderr, /^starling: .*apt-get install libatomic1/m)
    const library =
      (await librariesOf(process.execPath)).find(({ path }) => path.includes('libatomic'))?.path ?? ''
    await onBoth((host) => copyFile(library, host.pathOf('/usr/lib/libatomic.so.1')))
    await server.type('starling', 'version')
  })

  it('installs a server and an agent without a warning, and containerd pulls from the peer', async () => {
    for (const output of await installBoth()) assert.doesNotMatch(output, /^ *(!|warning)/m)
    await pullFromPeer(server, agent)
    await onBoth((host) => host.type('starling', 'check'))
  })

  it('reloads its files on systemctl reload, without a restart', async () => {
    const before = await startOf(agent, 'starling')
    await agent.type('systemctl', 'reload', 'starling')
    const log = () => agent.type('journalctl', '--unit', 'starling', '--output', 'cat')
    await eventually(async () => (await log()).includes('SIGHUP'), waiting)
    await pullFromPeer(agent, server)
    assert.equal(await startOf(agent, 'starling'), before)
  })

  it('survives a reload that arrives before it handles signals', async () => {
    await agent.type('systemctl', 'restart', 'starling')
    await agent.run(['systemctl', 'reload', 'starling'])
    await pullFromPeer(server, agent)
  })

  it('starts after a reboot with the same identity, and shares again', async () => {
    const identities = () => onBoth(async (host) => (await statusOf(host)).peerId)
    const before = await identities()
    await onBoth((host) => host.reboot())
    await pullFromPeer(server, agent)
    assert.deepEqual(await identities(), before)
    assert.deepEqual(await onBoth((host) => unitProperty(host, 'starling', 'NRestarts')), ['0\n', '0\n'])
  })

  it('uninstalls, restores the files and restarts containerd', () => uninstallBoth())

  it('upgrades the last release one host at a time, and rolls back', {
    skip: skipWithoutReleased(),
  }, async () => {
    const previous = await pack(await releasedBin(), 'previous')
    await npmInstallBoth(previous)
    await installBoth()
    await pullFromPeer(server, agent)
    const before = await onBoth(statusOf)
    await npmInstall(server, current)
    await server.type('systemctl', 'restart', 'starling')
    await pullFromPeer(server, agent)
    await npmInstall(agent, current)
    // A repeated installation restarts the service, even if no file changes.
    await agent.type(
      'starling',
      'install',
      'agent',
      '--server',
      serverUrl,
      '--token-file',
      '/etc/starling/token',
    )
    await pullFromPeer(agent, server)
    for (const [index, { peerId, startedAt }] of (await onBoth(statusOf)).entries()) {
      assert.equal(peerId, before[index]?.peerId)
      assert.notEqual(startedAt, before[index]?.startedAt)
    }
    await agent.type('systemctl', 'reload', 'starling')
    for (const host of [agent, server]) {
      await npmInstall(host, previous)
      await host.type('systemctl', 'restart', 'starling')
      await pullFromPeer(server, agent)
    }
    await uninstallBoth()
  })
})
