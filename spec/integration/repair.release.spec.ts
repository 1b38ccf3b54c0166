import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import { createOpsClient } from '../../lib/adapters/ops-client/client.ts'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { bytesOf, type RepairActions, type RepairProgress } from '../../lib/base/core/repair.ts'
import {
  type RepairPlan,
  repairCluster,
  reportMissingLayers,
} from '../../lib/tools/cluster-installer/repair/repair.ts'
import type { InstallerSession } from '../../lib/tools/cluster-installer/session.ts'
import { ClusterTools } from '../../lib/tools/cluster-installer/tools.ts'
import { containerdReleases } from '../support/containerd-release.ts'
import { openCri } from '../support/cri/client.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { holdersOf, type LabNode, registry, skipLab } from './containerd-lab.ts'
import { fillTo, runBriefly, startKeepLab, waiting, waitKept } from './keep-lab.ts'
import { tinyImage } from './retain-lab.ts'

const configure = (config: object, { dir }: { readonly dir: string }) => ({
  ...config,
  ...installedSettings,
  ...managedHosts,
  trust: { authority: join(dir, '..', 'trust', 'ca') },
  // The installer's value needs a pod.
  public: {},
  retainLayers: true,
})

const call = <Action extends keyof RepairActions>(
  node: LabNode,
  action: Action,
  body: RepairActions[Action][0],
) => createOpsClient(node.starling.opsSocket, 60_000).admin<RepairActions[Action][1]>(action, body)

async function pull({ containerd, pullSecret }: LabNode, name: string, hasSecret = true): Promise<void> {
  using cri = openCri(containerd.socket)
  await cri.pull(name, hasSecret ? pullSecret : undefined)
}

const survey = async (node: LabNode, name: string) =>
  (await call(node, 'repair-survey', { images: [{ name }] }))[0]

async function advance(node: LabNode, id: string, progress: RepairProgress): Promise<RepairProgress> {
  const { phase } = progress
  return eventually(async () => {
    const next = await call(node, 'repair-wait', { id, phase })
    return next.phase === phase ? undefined : next
  }, waiting)
}

async function start(node: LabNode, name: string) {
  const id = randomUUID()
  const first = await call(node, 'repair-start', { id, image: { name }, restored: [] })
  const progress = first.phase === 'preparing' ? await advance(node, id, first) : first
  return { id, progress, carrier: progress.carrier ? name.replace(/:\w+$/, `@${progress.carrier}`) : '' }
}

/** Takes the place of the command and of the kubelet. */
async function repair(node: LabNode, name: string) {
  const { id, progress, carrier } = await start(node, name)
  // Containerd 1.6 fails to unpack a carrier.
  if (carrier !== '') await pull(node, carrier).catch(() => {})
  if (carrier !== '') await advance(node, id, progress)
  return call(node, 'repair-end', { id })
}

/** Takes the place of kubectl, in a cluster whose pods run these images on one node. */
function sessionOn(t: TestContext, node: LabNode, running: readonly (readonly [string, PlatformImage])[]) {
  const spec = { nodeName: 'node' }
  const agent = {
    metadata: { name: 'agent' },
    spec,
    status: { conditions: [{ type: 'Ready', status: 'True' }] },
  }
  const pods = running.map(([image, { root }]) => ({
    metadata: { name: 'web', namespace: 'shop' },
    spec: { ...spec, containers: [{ name: 'app', image }] },
    status: { containerStatuses: [{ name: 'app', imageID: `${image}@${root.digest}` }] },
  }))
  const tools = new ClusterTools('starling', { options: [], files: [] }, t.signal)
  t.mock.method(ClusterTools.prototype, 'list', async () => pods)
  t.mock.method(ClusterTools.prototype, 'listNamed', async (_: string, name: string) =>
    name === 'starling' ? [agent] : [],
  )
  t.mock.method(ClusterTools.prototype, 'starling', async (_: string, args: readonly string[]) => {
    const [command, , action, body = ''] = args
    if (command !== 'installer') return (await node.starling.cli(...args)).stdout
    return JSON.stringify(await call(node, action as keyof RepairActions, JSON.parse(body)))
  })
  const lines: string[] = []
  const report = (line: string) => void lines.push(line)
  const session: InstallerSession = {
    tools,
    timeoutMs: 60_000,
    report,
    progress() {},
    warn() {},
    async confirm() {},
  }
  return { session, lines }
}

const stored = async ({ containerd }: LabNode) => {
  await containerd.collect()
  return (await containerd.ctr('images', 'ls', '-q')) + (await containerd.ctr('content', 'ls', '-q'))
}

for (const release of skipLab ? [] : await containerdReleases()) {
  describe(`a repair with containerd ${release.series}`, { skip: release.skip }, () => {
    const undo = new AsyncDisposableStack()
    const images = new Map<string, PlatformImage>()
    const imageOf = (name: string) => images.get(name) ?? assert.fail()
    const [first, sibling, foreign, manual, failing] = [
      'team/a',
      'team/b',
      'other/c',
      'team/d',
      'team/e',
    ].map((repository) => `${registry}/${repository}:1`) as [string, string, string, string, string]
    const [open, alias] = [`${registry}/anonymous/f:1`, `${registry}/team/a:alias`]
    let lab: Awaited<ReturnType<typeof startKeepLab>>
    let one: LabNode
    let two: LabNode
    let base: PlatformImage

    async function push(name: string, image: PlatformImage): Promise<void> {
      const [repository = '', tag = ''] = name.slice(registry.length + 1).split(':')
      await lab.upstream.store(repository, tag, image)
      images.set(name, image)
    }

    const downloads = () =>
      lab.upstream
        .requests()
        .flatMap(
          ({ method, path, status }) =>
            (method === 'GET' && status < 300 && /blobs\/(sha256:\w+)/.exec(path)?.[1]) || [],
        )
        .sort()
    const digests = (layers: PlatformImage['layers']) => layers.map(({ digest }) => digest).sort()

    async function registryBytes(): Promise<number> {
      const { nodes } = await one.starling.ops<ClusterHealthView>('cluster')
      return nodes.reduce((sum, { traffic }) => sum + (traffic?.registryBytes ?? assert.fail()), 0)
    }
    const counts = (bytes: number) =>
      eventually(async () => assert.equal(await registryBytes(), bytes) ?? true, waiting)

    before(async () => {
      const options = { nodes: 2, discardsLayers: true, mirrors: ['*'], releaseOf: () => release, configure }
      lab = await startKeepLab(undo, { ...options, registryKind: 'token' })
      one = lab.node(0)
      two = lab.node(1)
      base = await tinyImage('base')
      for (const [node, names] of [
        [one, [first, manual, failing, open]],
        [two, [sibling, foreign]],
      ] as const) {
        await node.starling.stop()
        for (const name of names) {
          await push(name, await tinyImage(name, [manual, failing, open].includes(name) ? undefined : base))
          await pull(node, name)
        }
        if (node === one) {
          await push(alias, imageOf(first))
          await pull(one, alias)
        }
        await node.containerd.collect()
        await node.starling.start()
      }
      await eventually(async () => (await holdersOf(two.starling, first)).length > 0, waiting)
      await runBriefly(one, first)
      await runBriefly(one, manual)
    })
    after(() => undo.disposeAsync())

    it('counts the same images as the installer and the status', async (t) => {
      const { session, lines } = sessionOn(
        t,
        one,
        [first, manual].map((name) => [name, imageOf(name)]),
      )
      const plans: RepairPlan[] = []
      await repairCluster(session, { images: [], dryRun: true, showPlan: (plan) => plans.push(plan) })
      await reportMissingLayers(session, {})
      const names = [first, alias, manual]
      assert.deepEqual(
        [plans[0]?.count.names.toSorted(), Number.parseInt(lines.join(), 10)],
        [names, names.length],
      )
      await eventually(async () => {
        const { notReady } = await one.starling.ops<OutageReadiness>('outage')
        return assert.deepEqual(notReady.map(({ reference }) => reference).sort(), names) ?? true
      }, waiting)
    })

    it('reports the layers that a kept copy has downloaded meanwhile, as the traffic figures do', async (t) => {
      const image = imageOf(open)
      const sizeBytes = image.layers.reduce((sum, { size }) => sum + size, 0)
      const before = await registryBytes()
      async function confirm(): Promise<void> {
        await runBriefly(one, open)
        await waitKept(two.starling, image, 2)
      }
      const session = { ...sessionOn(t, one, [[open, image]]).session, confirm }
      const { repaired, restored } = await repairCluster(session, {
        images: [parseReference(open)],
        dryRun: false,
        showPlan() {},
      })
      assert.deepEqual(
        [repaired, bytesOf(restored.filter(({ source }) => source === 'registry'))],
        [1, sizeBytes],
      )
      await counts(before + sizeBytes)
    })

    it('refuses layers for which the disk has no space', async () => {
      await using _ = await fillTo(lab.diskOf(0), 80.5)
      const { id, progress } = await start(one, first)
      assert.deepEqual([progress.failure?.code, progress.carrier], ['NO_SPACE', undefined])
      await call(one, 'repair-end', { id })
    })

    it('opens no carrier while the registry is silent', async () => {
      {
        using _ = lab.upstream.freeze()
        const { id, progress } = await start(one, first)
        assert.deepEqual([progress.failure?.code, progress.carrier], ['REGISTRY_DOWN', undefined])
        await call(one, 'repair-end', { id })
      }
      const { id, progress } = await start(one, first)
      assert.equal(progress.phase, 'carrier')
      await call(one, 'repair-end', { id })
    })

    it('finds no image for a pod that names one and runs another', async () => {
      const { root, config } = imageOf(first)
      const other = imageOf(manual)
      const digests = [root, config, other.root, other.config].map(({ digest }) => digest)
      const found = await call(one, 'repair-survey', {
        images: digests.map((digest) => ({ name: first, digest })),
      })
      assert.deepEqual(
        found.map(({ state }) => state),
        ['incomplete', 'incomplete', 'absent', 'absent'],
      )
    })

    it('gives a carrier only to its own containerd, and no layer without credentials', async () => {
      const before = await stored(one)
      const { id, carrier } = await start(one, failing)
      await assert.rejects(pull(two, carrier))
      const path = `/v2/team/e/manifests/${carrier.split('@')[1]}?ns=${registry}`
      assert.equal((await one.starling.fetch(path, { headers: { 'starling-hop': '1' } })).status, 404)
      await assert.rejects(pull(one, carrier, false))
      assert.equal((await call(one, 'repair-end', { id, pullError: '' }))?.failure?.code, 'REGISTRY_REFUSED')
      await assert.rejects(pull(one, carrier))
      await eventually(async () => (await stored(one)) === before, waiting)
      const { problemDetails = [] } = await one.starling.ops<StatusView>('status')
      assert.deepEqual(
        problemDetails.filter(({ code }) => code === 'PULL_FAILING'),
        [],
      )
    })

    it('restores the layers from the registry, hides the carrier, and leaves the image private', async () => {
      const image = imageOf(first)
      lab.upstream.forget()
      const before = await registryBytes()
      const { id, progress, carrier } = await start(one, first)
      const digest = carrier.split('@')[1] ?? assert.fail()
      await pull(one, carrier).catch(() => {})
      assert.equal((await advance(one, id, progress)).phase, 'done')
      assert.deepEqual(downloads(), digests(image.layers))
      await waitKept(two.starling, image, 2)
      await counts(image.layers.reduce((sum, { size }) => sum + size, before))
      for (const { starling } of lab.nodes) {
        assert.deepEqual(await holdersOf(starling, digest), [])
        assert.ok(!(await starling.ops<ImageView[]>('images')).some((view) => view.digest === digest))
        assert.ok(!(await starling.cli('events')).stdout.includes(digest))
      }
      await call(one, 'repair-end', { id })
      await eventually(async () => !(await stored(one)).includes(digest), waiting)
      assert.deepEqual(await survey(one, first), { state: 'complete' })
      for (const node of lab.nodes) await assert.rejects(pull(node, first, false))
    })

    it("takes a common base from a peer, unless it is another owner's", async () => {
      const own = (name: string) => imageOf(name).layers.slice(base.layers.length)
      const sources = async (name: string) => {
        const found = await survey(two, name)
        return found?.state === 'incomplete' && found.layers.map(({ source }) => source)
      }
      assert.deepEqual(
        await sources(foreign),
        imageOf(foreign).layers.map(() => 'registry'),
      )
      lab.upstream.forget()
      for (const name of [sibling, foreign]) assert.equal((await repair(two, name))?.phase, 'done')
      assert.deepEqual(downloads(), digests([...own(sibling), ...own(foreign)]))
      const content = await stored(two)
      assert.deepEqual(
        digests(imageOf(sibling).layers).filter((digest) => !content.includes(digest)),
        [],
      )
    })

    it('restores a base that the next build has recompressed with zstd', async () => {
      const [old, next] = [`${registry}/team/zstd:1`, `${registry}/team/zstd:2`]
      await push(old, await buildImage({ seed: 'zstd', layers: [{ sizeBytes: 900, gzip: true }] }))
      await push(
        next,
        await buildImage({ seed: 'zstd', layers: [{ sizeBytes: 900, zstd: true }, { sizeBytes: 10 }] }),
      )
      for (const name of [old, next]) await pull(one, name)
      await runBriefly(one, next)
      await eventually(async () => (await survey(one, next))?.state === 'incomplete', waiting)
      lab.upstream.forget()
      await repair(one, next)
      assert.deepEqual(downloads(), digests(imageOf(next).layers.slice(0, 1)))
      await waitKept(two.starling, imageOf(next), 2)
    })

    it('is not needed after ctr has fetched the layers', async () => {
      const { username, password } = one.pullSecret ?? assert.fail()
      await one.containerd.ctr('content', 'fetch', '--user', `${username}:${password}`, manual)
      await waitKept(two.starling, imageOf(manual), 2)
    })

    it('removes the carrier of a killed node after its restart', async () => {
      const { carrier } = await start(one, failing)
      const digest = carrier.split('@')[1] ?? assert.fail()
      await pull(one, carrier).catch(() => {})
      await one.starling.kill()
      await one.starling.start()
      await eventually(async () => !(await stored(one)).includes(digest), waiting)
      await eventually(async () => (await survey(one, failing))?.state === 'complete', waiting)
    })
  })
}
