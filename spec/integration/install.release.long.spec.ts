import assert from 'node:assert/strict'
import { mkdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { builtBin } from '../support/built.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import type { ClusterNetwork } from '../support/cluster/network.ts'
import { hasLiveHolder } from '../support/cluster/views.ts'
import { containerdReleases, releasePath } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { type PlainMachine, plainMachine } from '../support/plain-machine.ts'
import { skipWithout } from '../support/requirements.ts'
import { type TempFolder, tempFolder } from '../support/temp-folder.ts'
import { makeTestAuthority } from '../support/test-trust.ts'

const image = 'images.test/team/app:1'
const starling = ['/opt/node/node', '/opt/starling/bin/starling.js'] as const

for (const release of await containerdReleases()) {
  describe(`starling install on plain machines with containerd ${release.series}`, {
    skip: release.skip || skipWithout('unshare', 'nsenter') || skipWithoutNamespaces(),
  }, () => {
    let folder: TempFolder
    let network: ClusterNetwork
    const machines: PlainMachine[] = []
    const untouched: string[] = []
    const machine = (index: number) => machines[index] as PlainMachine

    before(async () => {
      folder = await tempFolder('install')
      network = await namespaceNetwork(2)
      const program = dirname(dirname(await builtBin()))
      const { serverCa } = await makeTestAuthority()
      for (const index of [0, 1]) {
        const dir = join(folder.path, `m${index}`)
        await mkdir(dir)
        const made = await plainMachine(dir, network, index, program, releasePath(release))
        machines.push(made)
        await made.type('rm', '-rf', '/etc/containerd', '/etc/cni')
        // Containerd creates this directory at startup, which would look like a leftover of the installation.
        await made.type('mkdir', '-p', '/etc/cni/net.d')
        if (index === 0) {
          // A custom configuration, and a registry with its own CA certificate.
          await made.type('mkdir', '-p', '/etc/containerd/certs.d/registry.test')
          const text = 'version = 2\n\n[grpc]\n  gid = 0 # by hand\n'
          await made.run('tee', ['/etc/containerd/config.toml'], text)
          await made.run('tee', ['/etc/containerd/certs.d/registry.test/ca.crt'], serverCa.certPem)
        }
        untouched.push(await made.fingerprint())
        await made.startContainerd()
      }
    })
    after(async () => {
      for (const made of machines) await made[Symbol.asyncDispose]()
      await network?.[Symbol.asyncDispose]()
      await folder?.[Symbol.asyncDispose]()
    })

    it('installs a server, which prints the join command, and an agent, which then pulls from it', async (t) => {
      const archive = join(folder.path, 'app.tar')
      await writeOciArchive(archive, [
        { name: image, image: await buildImage({ seed: 'installed', layers: [{ sizeBytes: 1e6 }] }) },
      ])
      const shown = await machine(0).type(...starling, 'install', 'server', '--dry-run')
      assert.match(shown, /embedded-registry: true/)
      assert.match(
        shown,
        /^\+\+\+ \/etc\/containerd\/config\.toml\n(.*\n)*\+.*config_path = "\/etc\/containerd\/certs\.d"/m,
      )
      assert.equal((await machine(0).run('test', ['-e', '/etc/starling'])).code, 1)

      const startedMs = performance.now()
      const first = await machine(0).type(...starling, 'install', 'server', '--restart-containerd')
      assert.match(
        await machine(0).type('cat', '/run/systemctl.log'),
        /enable --now starling\n(.*\n)*try-restart containerd/,
      )
      const line = /starling (install agent --server \S+) --token-file node-token/.exec(first)?.[1] ?? ''
      assert.match(line, new RegExp(network.addressOf(0).replaceAll('.', '\\.')))

      const token = await machine(0).type('cat', '/var/lib/starling/server/node-token')
      const second = await machine(1).run(
        starling[0],
        [starling[1], ...line.split(' '), '--token-file', '-'],
        token,
      )
      assert.equal(second.code, 0, `${second.stderr}${await machine(1).lastLines()}`)
      assert.match(second.stdout, /is ready/)
      assert.doesNotMatch(`${second.stdout}${second.stderr}`, new RegExp(token.trim().split('.')[1] ?? ''))

      await machine(0).type('ctr', '-n', 'k8s.io', 'images', 'import', '--no-unpack', archive)
      const pull = ['-n', 'k8s.io', 'content', 'fetch', '--hosts-dir', '/etc/containerd/certs.d', image]
      const where = () => machine(1).type(...starling, 'where', image, '--output', 'json')
      await eventually(async () => hasLiveHolder(JSON.parse(await where())), { timeoutMs: 30_000 })
      const pulled = await machine(1).run('ctr', pull)
      assert.equal(pulled.code, 0, pulled.stderr)
      const seconds = (performance.now() - startedMs) / 1000
      t.diagnostic(`${seconds.toFixed(1)} s from the first command to a pull that the other machine served`)
    })

    it('a second run changes nothing', async () => {
      const before = await machine(0).type(
        'sha256sum',
        '/etc/starling/config.yaml',
        '/etc/containerd/config.toml',
      )
      const again = await machine(0).type(...starling, 'install', 'server')
      assert.match(again, /config\.yaml: unchanged/)
      // The mock systemctl has not restarted containerd.
      assert.match(again, /^To finish, run: systemctl restart containerd$/m)
      assert.equal(
        await machine(0).type('sha256sum', '/etc/starling/config.yaml', '/etc/containerd/config.toml'),
        before,
      )
    })

    it('starling explain reports that containerd needs a restart', async () => {
      const said = await machine(0).type(...starling, 'explain', 'images.test/team/other:1')
      assert.match(said, /^containerd +wrong +a test pull ignored .*restart containerd$/m)
    })

    it('an invalid token is reported, and replaced by the next run', async () => {
      const named = '/etc/containerd/certs.d/cache.test'
      await machine(1).type('mkdir', named)
      const theirs = 'ca = "/var/lib/starling/trust/server-ca.crt"\n[host."https://127.0.0.1:6443"]\n'
      await machine(1).run('tee', [`${named}/hosts.toml`], theirs)
      const { stderr } = await machine(1).run(starling[0], [starling[1], 'uninstall'])
      assert.match(stderr, /hosts\.toml: .*all pulls from cache\.test/)
      await machine(1).type('rm', '-r', '/etc/containerd')
      assert.equal(await machine(1).fingerprint(), untouched[1])
      // The name stays reserved until the server forgets the node.
      await machine(0).type(...starling, 'node', 'forget', 'machine-1')
      const token = (await machine(0).type('cat', '/var/lib/starling/server/node-token')).trim()
      const url = `https://${network.addressOf(0)}:9345`
      const words = ['install', 'agent', '--server', url, '--token-file', '-']
      const install = (text: string) => machine(1).run(starling[0], [starling[1], ...words], text)
      const wrong = await install(token.replace(/.{8}$/, 'AAAAAAAA'))
      assert.notEqual(wrong.code, 0)
      assert.match(wrong.stderr, /the token is not valid for this cluster/)
      const right = await install(token)
      assert.equal(right.code, 0, right.stderr)
      assert.match(right.stdout, /token: written\n(.*\n)*machine-1 is ready/)
    })

    it('starling uninstall restores each machine byte for byte, even if the configuration is missing', async () => {
      await machine(1).type('rm', '-r', '/etc/starling')
      for (const index of [1, 0]) {
        await machine(index).type(...starling, 'uninstall', '--yes')
        assert.equal(await machine(index).fingerprint(), untouched[index], `machine ${index}`)
      }
    })

    it('without systemd, it configures containerd and prints the start and join commands', async () => {
      const alone = machine(1)
      await alone.type('rm', '-rf', '/run/systemd', '/run/starling')
      const said = await alone.type(...starling, 'install', 'server')
      assert.match(
        await alone.type('cat', '/etc/containerd/config.toml'),
        /config_path = "\/etc\/containerd\/certs\.d"/,
      )
      const start = /^ {4}(\/opt\/node\/node .*)$/m.exec(said)?.[1] ?? ''
      assert.match(said, /starling install agent --server https:\S+ --token-file node-token/)
      await alone.type('sh', '-c', `${start} >/run/starling.log 2>&1 </dev/null & echo $! >/run/starling.pid`)
      await eventually(async () => (await alone.run(starling[0], [starling[1], 'status'])).code === 0, {
        timeoutMs: 15_000,
        what: 'the node that was started as printed',
      })
      assert.match(
        (await alone.run(starling[0], [starling[1], 'uninstall'])).stderr,
        /the node is still running/,
      )
      await alone.type(
        'sh',
        '-c',
        'kill $(cat /run/starling.pid); while kill -0 $(cat /run/starling.pid); do sleep 0.1; done 2>&-',
      )
      await alone.type('rm', '/run/starling.pid')
      await alone.type(...starling, 'uninstall', '--yes')
      assert.equal(await alone.fingerprint(), untouched[1])
    })
  })
}
