// The ways in which RKE2's manual shares an image through its embedded mirror. They must work without a setting of Starling's.

import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { namespaceNetwork, skipWithoutNamespaces } from '../support/cluster/namespaces.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { managedHosts } from '../support/installed.ts'
import { measure } from '../support/limits.ts'
import { type DnsFault, startNameServer } from '../support/name-server.ts'
import { writeDockerArchive, writeOciArchive } from '../support/oci-files.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import { drop } from './airgap-lab.ts'
import { type Lab, type LabNode, madeUp, registry, skipLab, startLab, waitHolders } from './containerd-lab.ts'
import { type PasswordRegistry, pull, setPrivate, startTokenRegistry } from './private-lab.ts'

const waiting = { timeoutMs: 60_000, intervalMs: 200 }
/** Only the mirror `"*"` covers it. */
const unlisted = 'unlisted.test'

describe("the recipes of RKE2's mirror", { skip: skipLab || skipWithoutNamespaces() }, () => {
  const cleanup = new AsyncDisposableStack()
  const dns: { -readonly [Key in keyof DnsFault]: DnsFault[Key] } = { status: 'NXDOMAIN' }
  let lab: Lab
  let front: PasswordRegistry
  let [holder, puller] = [] as unknown as [LabNode, LabNode]

  before(async () => {
    const network = cleanup.use(await namespaceNetwork(2))
    cleanup.use(await startNameServer(network.hostAddress, () => dns))
    const resolvers = join(cleanup.use(await tempFolder('dns')).path, 'resolv.conf')
    await writeFile(resolvers, `nameserver ${network.hostAddress}\n`)
    const enter = ['sh', '-c', 'mount --bind "$0" /etc/resolv.conf && exec "$@"', resolvers]
    lab = cleanup.use(
      await startLab({
        nodes: 2,
        cri: true,
        mirrors: [registry, madeUp, '*'],
        network: {
          ...network,
          commandFor: (index, file, args) =>
            network.commandFor(index, 'unshare', ['--mount', ...enter, file, ...args]),
        },
        envOf: () => ({ NO_PROXY: `10.0.0.0/8,${madeUp},${unlisted},.docker.io` }),
        configure: ({ private: _private, resolveTags: _tags, ...config }) => ({ ...config, ...managedHosts }),
      }),
    )
    ;[holder, puller] = [lab.node(0), lab.node(1)]
    front = cleanup.use(await startTokenRegistry(lab))
    for (const { starling } of lab.nodes) lab.proxy.redirect(starling.name, front.host)
  })
  after(() => cleanup.disposeAsync())

  const imageOf = (seed: string) => buildImage({ seed, layers: [{ sizeBytes: 1_000, gzip: true }] })
  const archive = () => join(lab.cluster.dir, 'image.tar')

  async function pushed(repository: string, image: PlatformImage): Promise<string> {
    await lab.push(`${repository}:1`, image)
    return `${registry}/${repository}:1`
  }

  const recipes: Record<string, (name: string, image: PlatformImage) => Promise<unknown>> = {
    async 'docker-save'(name, image) {
      await writeDockerArchive(archive(), name, image)
      await holder.containerd.ctr('images', 'import', '--no-unpack', archive())
    },
    async 'rke2-tarball'(name, image) {
      await lab.import(0, name, image)
      await holder.containerd.ctr('images', 'label', name, 'io.cattle.rke2.pinned=pinned')
    },
    'images-directory': (name, image) =>
      drop(holder.starling, `${image.root.digest.slice(-12)}.tar`, (path) =>
        writeOciArchive(path, [{ name, image }]),
      ),
  }

  /** The first pull must succeed, as `explain` has promised. Returns its duration. */
  async function assertArrives(name: string, image: PlatformImage): Promise<number> {
    const isReady = ({ reference, withoutRegistry }: ImageView) =>
      reference === name && withoutRegistry?.pullable
    await eventually(async () => (await puller.starling.ops<ImageView[]>('images')).some(isReady), {
      ...waiting,
      what: `${name} is shared`,
    })
    const { outcome, verdict } = await puller.starling.ops<ExplainView>(`explain/${name}`)
    assert.equal(outcome, 'cluster', `${name}: ${verdict}`)
    using cri = openCri(puller.containerd.socket)
    const startedMs = performance.now()
    assert.equal(await cri.pull(name), image.config.digest, name)
    return Math.round(performance.now() - startedMs)
  }

  /** Returns the duration of the slowest pull. */
  async function assertRecipesWork(prefix: string, tag = '1'): Promise<number> {
    const durationsMs = []
    for (const [recipe, load] of Object.entries(recipes)) {
      const name = `${prefix}/${recipe}:${tag}`
      const image = await imageOf(name)
      await load(name, image)
      durationsMs.push(await assertArrives(name, image))
    }
    return Math.max(...durationsMs)
  }

  for (const [host, status, tag] of [
    [madeUp, 'NXDOMAIN', '1'],
    [unlisted, 'SERVFAIL', 'latest'],
    ['docker.io', 'NXDOMAIN', '1'],
  ] as const)
    it(`an archive on one node reaches another under ${host}, whose name gets ${status}`, async (t) => {
      dns.status = status
      const slowestMs = await assertRecipesWork(`${host}/team`, tag)
      t.diagnostic(`the slowest pull took ${slowestMs} ms`)
      measure(`a pull from ${host}, which does not resolve (ms)`, slowestMs, { atMost: 3_000 })
    })

  it('a later import of a tag replaces the earlier one, and a pull by digest works', async () => {
    const name = `${madeUp}/team/updated:1`
    for (const seed of ['first', 'second']) {
      const image = await imageOf(seed)
      await lab.import(0, name, image)
      await waitHolders(puller.starling, `${madeUp}/team/updated@${image.root.digest}`, ['node-1'])
      await assertArrives(name, image)
      await pull(puller, `${madeUp}/team/updated@${image.root.digest}`)
    }
  })

  it('a public image that ctr has pulled and tagged is shared under a fictitious registry', async () => {
    const [image, name] = [await imageOf('tagged'), `${madeUp}/team/tagged:1`]
    const original = await pushed('open/tagged', image)
    await holder.containerd.pull(original)
    await holder.containerd.ctr('images', 'tag', original, name)
    await assertArrives(name, image)
  })

  it('with private: [] and resolveTags: true, a peer serves its build to any pod without a request', async () => {
    const name = await pushed('team/shared', await imageOf('old'))
    await pull(holder, name, pullSecret)
    await waitHolders(puller.starling, name, ['node-1'])
    await assert.rejects(pull(puller, name))
    for (const { starling } of lab.nodes) await setPrivate(starling, [], { resolveTags: true })
    await pushed('team/shared', await imageOf('new'))
    await eventually(
      async () => (await puller.starling.ops<ExplainView>(`explain/${name}`)).outcome === 'cluster',
      waiting,
    )
    front.forget()
    await assertArrives(name, await imageOf('old'))
    assert.deepEqual(front.requests(), [])
    await assertRecipesWork(`${registry}/unchecked`)
    for (const { starling } of lab.nodes)
      await setPrivate(starling, 'credentials', { resolveTags: undefined })
  })

  it('with the default endpoint disabled, archives are shared without a request to any registry', async () => {
    dns.delayMs = Infinity
    for (const { starling } of lab.nodes) {
      await setPrivate(starling, 'credentials', { 'disable-default-registry-endpoint': true })
      const hosts = join(starling.dir, 'certs.d', registry, 'hosts.toml')
      await eventually(async () => !(await readFile(hosts, 'utf8')).includes(`//${registry}`), waiting)
    }
    front.forget()
    for (const host of [madeUp, registry]) await assertRecipesWork(`${host}/disabled`)
    assert.deepEqual(front.requests(), [])
  })
})
