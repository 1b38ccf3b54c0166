import assert from 'node:assert/strict'
import { mkdir, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { parse } from 'yaml'
import { readConfiguredHosts } from '../../../../../lib/adapters/hosts-toml/configured-hosts.ts'
import { renderHostsToml } from '../../../../../lib/adapters/hosts-toml/hosts-toml.ts'
import { keptNamespace } from '../../../../../lib/base/core/kept-image.ts'
import { secondEntryHeader } from '../../../../../lib/base/core/mirror-header.ts'
import { registry } from '../../../../integration/containerd-lab.ts'
import { nameOf, startImportLab } from '../../../../integration/import-lab.ts'
import { setPrivate } from '../../../../integration/private-lab.ts'
import { startContainerd } from '../../../../support/containerd.ts'
import { createContainer } from '../../../../support/containers.ts'
import { openCri } from '../../../../support/cri/client.ts'
import { elapse } from '../../../../support/elapse.ts'
import { installedSettings } from '../../../../support/installed.ts'
import { writeOciArchive } from '../../../../support/oci-files.ts'
import { runOrFail } from '../../../../support/processes.ts'
import { pullSecret } from '../../../../support/upstream-registry.ts'
import { untilInRealTime } from '../settling.ts'
import { startUpstreams } from './upstreams.ts'
import type { ContractWorld } from './world.ts'

/** Four instances of containerd with CRI, three of them with Starling, and the real import plugin. */
export async function startRealContract(bin?: string, labOptions = {}) {
  await using undo = new AsyncDisposableStack()
  const upstreams = undo.use(await startUpstreams())
  // Kept copies must not depend on the host's free space.
  const options = { smallNodes: [0, 1, 2], ...labOptions, ...(bin !== undefined && { bin }) }
  const { lab, dir, kubectl, succeed } = await startImportLab(undo, options)
  const hostsFile = (root: string) => join(root, 'certs.d', registry, 'hosts.toml')
  await mkdir(join(dir, 'certs.d', registry), { recursive: true })
  const control = await startContainerd({ dir: join(dir, 'cd'), cri: { certsDir: join(dir, 'certs.d') } })
  undo.defer(() => control.kill())
  const mirrors = await Promise.all(
    lab.nodes.map(async ({ starling }) => {
      await setPrivate(starling, installedSettings.private, installedSettings)
      const [mirror] = (await readConfiguredHosts(join(starling.dir, 'certs.d'), registry)).hosts
      // That header announces a second entry, which not every layout has.
      const { [secondEntryHeader]: _, ...headers } = mirror?.headers ?? {}
      return mirror && { ...mirror, headers }
    }),
  )
  let archives = 0
  const layout = { hasSecondEntry: true }

  async function restart(node: number, whileStopped?: () => Promise<void>): Promise<void> {
    await lab.node(node).starling.stop()
    await whileStopped?.()
    await lab.node(node).starling.start()
    await lab.cluster.waitWhole()
  }

  const world = {
    registry,
    upstreams,
    // The nodes have the chart's settings, but no pods.
    installation: 'kubernetes',
    async setEndpoints(endpoints) {
      await writeFile(hostsFile(dir), renderHostsToml(upstreams.hostsFile(endpoints), 'nothing'))
      for (const [index, { starling }] of lab.nodes.entries())
        await writeFile(
          hostsFile(starling.dir),
          renderHostsToml(upstreams.hostsFile(endpoints, mirrors[index], layout.hasSecondEntry), 'nothing'),
        )
    },
    async pull(node, name, hasCredentials, { isRevoked, onError } = {}) {
      using cri = openCri((node === 'control' ? control : lab.node(node).containerd).socket)
      const secret = isRevoked ? { ...pullSecret, password: 'revoked' } : pullSecret
      const id = await cri
        .pull(name, hasCredentials ? secret : undefined)
        .catch((error) => void onError?.(String(error)))
      if (node === 'control' && id !== undefined) await cri.removeImage(id)
      return id
    },
    run: (node, name) => createContainer(lab.node(node).containerd, name),
    async keepsName(name, { root }) {
      const list = ['--namespace', keptNamespace, 'images', 'ls', `name=="${name}"`]
      for (const { containerd } of lab.nodes)
        if ((await containerd.ctr(...list)).includes(root.digest)) return true
      return false
    },
    async evict(node, { config }) {
      using cri = openCri(lab.node(node).containerd.socket)
      await cri.removeImage(config.digest)
    },
    async import(node, name, image, outcome) {
      const { starling } = lab.node(node)
      const file = join(dir, `archive-${++archives}.tar`)
      await writeOciArchive(file, [{ name, image }])
      if (outcome === 'completed')
        return void (await succeed('import', file, '--node', nameOf(lab.node(node))))
      if (outcome === 'interrupted') {
        // The plugin is killed after its first step.
        const request = JSON.stringify({ id: `${archives}`, path: file })
        const receive = ['plugin', 'receive', request, '--config', starling.configFile]
        // The archive is binary, and `runOrFail` passes only text.
        const command = ['-c', 'exec "$@" <"$0"', file, process.execPath, starling.bin, ...receive]
        return assert.match((await runOrFail('sh', command)).stdout, /^\{"result":/m)
      }
      // The first archive is staged before the second is found to be truncated.
      await writeFile(`${file}.cut`, (await readFile(file)).subarray(0, 700))
      assert.notEqual((await kubectl.plugin('import', file, `${file}.cut`, '--node', starling.name)).code, 0)
    },
    remove: async (name) => void (await succeed('remove', name, '--yes')),
    async load(node, name, image, by) {
      const { containerd, starling } = lab.node(node)
      const write = async () => {
        await lab.import(node, name, image)
        if (by === 'k3s') await containerd.ctr('images', 'label', name, 'io.cattle.k3s.pinned=pinned')
        const { dataDir } = parse(await readFile(starling.configFile, 'utf8'))
        if (by === 'earlier') await rm(join(dataDir, 'tag-notes'), { force: true })
      }
      await (by === 'earlier' ? restart(node, write) : write())
    },
    unload: async (node, name) => void (await lab.node(node).containerd.ctr('images', 'rm', name)),
    restart,
    images: (node) => lab.node(node).starling.ops('images'),
    explain: (node, name) => lab.node(node).starling.ops(`explain/${name}`),
    async declare(isDown) {
      assert.equal(
        (await lab.node(0).starling.cli('outage', registry, isDown ? '--for=1h' : '--end')).code,
        0,
      )
      await elapse(5000, 'the spread of a declaration')
    },
    pass: (durationMs) => elapse(durationMs, "the kubelet's back-off, or the length of a fault"),
    until: untilInRealTime,
  } satisfies ContractWorld
  const cleanup = undo.move()
  return Object.assign(world, { lab, layout, [Symbol.asyncDispose]: () => cleanup.disposeAsync() })
}
