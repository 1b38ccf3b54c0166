// The output of boot-config with each real containerd. The serving node is scripted.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { describe, it, type TestContext } from 'node:test'
import { parse as parseToml } from 'smol-toml'
import { parse, parseAllDocuments } from 'yaml'
import { criSettings } from '../../lib/adapters/containerd-config/cri-settings.ts'
import { talosPatch } from '../../lib/tools/cluster-installer/boot/talos.ts'
import { bootData, bootKey, bootMachine, k3sBootHosts, talosBootFiles } from '../support/boot-machine.ts'
import { containerdAvailable, startContainerd } from '../support/containerd.ts'
import { releasePath } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { containerdConfig } from '../support/kube/containerd-config.ts'
import { eksLayout, standardLayout } from '../support/kube/layouts.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { testedReleases } from '../support/scope.ts'
import { type SeenRequest, scriptedHandler, startScriptedRegistry } from '../support/scripted-registry.ts'

const certsDir = '/etc/containerd/certs.d'
const configFile = '/etc/containerd/config.toml'
type Machine = Awaited<ReturnType<typeof bootMachine>>

/** Each writes the `_default` that its platform would have. */
const formats: Readonly<Record<string, (machine: Machine, address: string) => Promise<unknown>>> = {
  shell: (machine, address) => machine.boot({ address }),
  async k3s(machine, address) {
    await machine.boot({ address, rancher: 'k3s' })
    const { mirrors, configs } = parse(await machine.read('/etc/rancher/k3s/registries.yaml'))
    await machine.write(
      `${certsDir}/_default/hosts.toml`,
      k3sBootHosts(mirrors['*'].endpoint[0], configs[address].tls),
    )
  },
  async talos(machine, address) {
    const [mirror, tls] = parseAllDocuments(talosPatch(address, bootKey, true)).map((one) => one.toJS())
    const files = talosBootFiles(machine.at(`${certsDir}/_default`), mirror.endpoints[0], tls)
    for (const [name, text] of Object.entries(files))
      await machine.write(`${certsDir}/_default/${name}`, text)
  },
}

async function startServingNode(t: TestContext, image: PlatformImage, seen: SeenRequest[]) {
  const tls = { cert: bootData['tls.crt'], key: bootData['tls.key'], ca: bootKey.caPem, requestCert: true }
  const handle = scriptedHandler('peer', image, seen)
  const server = createServer(tls, (request, response) =>
    request.url?.startsWith('/starling-boot/v2/app/')
      ? handle(request, response)
      : response.writeHead(404).end(),
  ).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const stop = () => server.close().closeAllConnections()
  t.after(stop)
  return { address: `127.0.0.1:${(server.address() as AddressInfo).port}`, stop }
}

for (const release of await testedReleases())
  describe(`containerd ${release.series}`, { skip: release.skip || containerdAvailable() }, () => {
    const [major = 0, minor = 0] = release.series.split('.').map(Number)
    const path = releasePath(release)

    it('pulls through the entry of each format, and from the registry once that is stopped', async (t) => {
      const machine = await bootMachine(t)
      const cri = { certsDir: machine.at(certsDir) }
      const containerd = await startContainerd({ dir: machine.at('/c'), release, cri })
      using client = openCri(containerd.socket)
      try {
        for (const [format, apply] of Object.entries(formats))
          for (const source of ['peer', 'registry']) {
            const image = await buildImage({ seed: format + source, layers: [{ sizeBytes: 1000 }] })
            const seen: SeenRequest[] = []
            await using registry = await startScriptedRegistry('registry', image, seen)
            const peer = await startServingNode(t, image, seen)
            await apply(machine, peer.address)
            if (source === 'registry') peer.stop()
            const { host } = new URL(registry.url)
            assert.equal(await client.pull(`${host}/app:1`), image.config.digest)
            const sources = new Set(seen.map(({ of, ns }) => `${of} ${ns}`))
            assert.deepEqual([...sources], [source === 'peer' ? `peer ${host}` : 'registry null'], format)
          }
      } finally {
        await containerd.stop()
      }
    })

    it("uses an entry in Docker's directory after that directory's own registries, and ignores a doubled one", async (t) => {
      const dockerDir = '/etc/docker/certs.d'
      const machine = await bootMachine(t, { [`${dockerDir}/other.test/hosts.toml`]: '' })
      // Discarding selects the local pull, as the script's edit does.
      const cri = { certsDir: [certsDir, dockerDir].map(machine.at).join(':'), discardsLayers: true }
      const containerd = await startContainerd({ dir: machine.at('/c'), release, cri })
      using client = openCri(containerd.socket)
      const sourcesAfter = async (
        seed: string,
        change: (host: string, address: string) => Promise<unknown>,
      ) => {
        const image = await buildImage({ seed, layers: [{ sizeBytes: 1000 }] })
        const seen: SeenRequest[] = []
        await using registry = await startScriptedRegistry('registry', image, seen)
        const { host } = new URL(registry.url)
        const { address } = await startServingNode(t, image, seen)
        await machine.boot({ address, dockerDir })
        await change(host, address)
        await client.pull(`${host}/app:1`)
        return [...new Set(seen.map(({ of }) => of))]
      }
      const addOwn = (host: string) =>
        machine.write(`${dockerDir}/${host}/hosts.toml`, `server = "http://${host}"\n[host]`)
      const patchTalosTwice = async (_: string, address: string) => {
        await formats.talos?.(machine, address)
        const text = await machine.read(`${certsDir}/_default/hosts.toml`)
        await machine.write(`${certsDir}/_default/hosts.toml`, text + text.replace('[host]\n', ''))
      }
      try {
        assert.deepEqual(await sourcesAfter('entry', async () => {}), ['peer'])
        assert.deepEqual(await sourcesAfter('own', addOwn), ['registry'])
        assert.deepEqual(await sourcesAfter('twice', patchTalosTwice), ['registry'])
      } finally {
        await containerd.stop()
      }
    })

    it("adds no entry that may hide Docker's directory, if the cluster's other nodes lack that directory", async (t) => {
      const dockerDir = '/etc/docker/certs.d'
      const addsEntry = async (dirs: readonly string[], file = 'harbor.test/ca.crt') => {
        const machine = await bootMachine(t, { [`${dockerDir}/${file}`]: '' })
        const section = '[plugins."io.containerd.grpc.v1.cri".registry]'
        const setting = `config_path = "${dirs.map(machine.at).join(':')}"`
        await machine.write(configFile, ['version = 2', section, setting].join('\n'))
        await machine.boot({}, path)
        return existsSync(machine.at(`${certsDir}/_default`))
      }
      assert.equal(await addsEntry([certsDir, dockerDir]), false)
      assert.equal(await addsEntry([]), false)
      assert.equal(await addsEntry([certsDir]), true)
      assert.equal(await addsEntry([certsDir, dockerDir], 'README'), true)
    })

    for (const version of major < 2 ? ([2] as const) : ([2, 3] as const))
      it(`keeps its layers and both directories with the version ${version} file of EKS`, async (t) => {
        const before = containerdConfig(eksLayout(version), 'pause')
        const machine = await bootMachine(t, { [configFile]: before, '/etc/eks/nodeadm.d/a.yaml': '' })
        for (const _ of [1, 2]) assert.equal(await machine.boot({}, path), '')
        const after = await machine.read(configFile)
        const settings = criSettings([{ path: configFile, content: parseToml(after) }], [major, minor])
        assert.deepEqual([settings.discardsLayers, settings.readsSeveralFolders], [false, true])
        assert.equal((await machine.read('/run/systemctl.log')).match(/^restart/gm)?.length, 1)

        // Nodeadm generates the file again, and starts containerd.
        await machine.write(configFile, before)
        const unit = await machine.read('/run/systemd/system/containerd.service.d/starling-boot.conf')
        await machine.sh(/^ExecStartPre=-(.*)/m.exec(unit)?.[1] ?? 'false', path)
        assert.equal(await machine.read(configFile), after)
      })

    const discarding = containerdConfig(eksLayout(2), 'pause')
    const unchanged: readonly (readonly [string, string, Record<string, string>])[] = [
      ['keeps its layers', containerdConfig(standardLayout, 'pause'), {}],
      ['has an invalid file', `${discarding}[`, {}],
      ['has the setting in a quoted key', discarding.replace(/discard_\w+/, '"$&"'), {}],
      ['does not start after the edit', discarding, { '/run/restart-fails': '' }],
    ]
    for (const [situation, text, files] of unchanged)
      it(`keeps config.toml if it ${situation}`, async (t) => {
        const machine = await bootMachine(t, { [configFile]: text, ...files })
        await machine.boot({}, path)
        assert.equal(await machine.read(configFile), text)
        assert.equal(existsSync(machine.at(`${configFile}.new`)), false)
        const restarts = (await machine.read('/run/systemctl.log')).match(/^restart/gm) ?? []
        assert.equal(restarts.length, 2 * Object.keys(files).length)
      })
  })
