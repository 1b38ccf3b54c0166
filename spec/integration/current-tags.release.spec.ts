import assert from 'node:assert/strict'
import { after, afterEach, before, describe, it } from 'node:test'
import { tagCheckMs } from '../../lib/adapters/upstream/tag-check.ts'
import type { ExplainView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { createContainer } from '../support/containers.ts'
import { dockerImage, dockerList } from '../support/docker-schema.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { installedSettings, managedHosts } from '../support/installed.ts'
import {
  buildImage,
  hostPlatform,
  type PlatformImage,
  type TestImage,
  without,
} from '../support/oci-image.ts'
import { pullSecret } from '../support/upstream-registry.ts'
import {
  type Lab,
  type LabNode,
  registry,
  skipLab,
  startLab,
  waitHolders,
  wrongBlobs,
} from './containerd-lab.ts'
import * as steps from './current-tags-lab.ts'
import { startPodApis } from './prefetch-lab.ts'
import { type PasswordRegistry, pull, setPrivate, startTokenRegistry } from './private-lab.ts'

const { failingPod, importWithStarling, reports, startControl } = steps
const layerBytes = 1_000_000
const waiting = { timeoutMs: 60_000, intervalMs: 200 }

describe('with resolveTags: current', { skip: skipLab }, () => {
  let lab: Lab
  let front: PasswordRegistry
  let intercept: ((path: string) => Promise<number | undefined>) | undefined
  let apis: Awaited<ReturnType<typeof startPodApis>>['apis']
  let likeControl: Awaited<ReturnType<typeof startControl>>
  const cleanup = new AsyncDisposableStack()
  before(async () => {
    const pods = await startPodApis(cleanup, 3)
    apis = pods.apis
    lab = cleanup.use(
      await startLab({
        ...pods.options,
        cri: true,
        configure: (config) => ({ ...config, ...installedSettings, ...managedHosts }),
      }),
    )
    front = cleanup.use(await startTokenRegistry(lab, { intercept: async (path) => intercept?.(path) }))
    for (const user of ['control', ...lab.nodes.map(({ starling }) => starling.name)])
      lab.proxy.redirect(user, front.host)
    likeControl = await startControl(cleanup, lab)
  })
  afterEach(() => {
    intercept = undefined
    for (const { pods } of apis) pods.clear()
  })
  after(() => cleanup.disposeAsync())

  const fromUpstream = () =>
    lab.nodes.reduce((sum, { starling }) => sum + lab.proxy.bytesOf(starling.name), 0)
  const explain = (index: number, target: string) =>
    lab.node(index).starling.ops<ExplainView>(`explain/${registry}/${target}`)
  const tagStep = ({ steps }: ExplainView) => steps.find(({ step }) => step === 'tag')?.code

  async function push(target: string, seed: string): Promise<PlatformImage> {
    const image = await buildImage({ seed: `${target} ${seed}`, layers: [{ sizeBytes: layerBytes }] })
    await lab.push(target, image)
    return image
  }

  /** Pulls as the kubelet does for a pod with `imagePullPolicy: Always`. */
  async function gets(node: LabNode, target: string, expected: TestImage, secret?: typeof pullSecret) {
    await pull(node, `${registry}/${target}`, secret)
    const list = await node.containerd.ctr('images', 'ls', `name==${registry}/${target}`)
    assert.ok(list.includes(expected.root.digest), `${node.starling.name} has another build:\n${list}`)
  }

  /** Waits until a node would serve this build, and no other, in an outage. */
  async function readyForOutage({ starling }: LabNode, target: string, image: TestImage): Promise<void> {
    const isReady = async () => {
      const items = await starling.ops<ImageView[]>('images')
      const named = items.filter(({ repository, tag }) => `${repository}:${tag}` === target)
      const pullable = named.filter(({ withoutRegistry }) => withoutRegistry?.pullable)
      return pullable.map(({ digest }) => digest).join() === image.root.digest
    }
    await eventually(isReady, { timeoutMs: 40_000, what: `${starling.name} can pull ${target} in an outage` })
  }

  async function held(target: string): Promise<PlatformImage> {
    const image = await push(target, 'old')
    await gets(lab.node(0), target, image)
    await createContainer(lab.node(0).containerd, `${registry}/${target}`)
    for (const node of lab.nodes) await readyForOutage(node, target, image)
    return image
  }

  it('an unchanged tag costs one HEAD, and a moved one reaches all nodes with one copy', async () => {
    const target = 'open/web:main'
    const old = await held(target)
    front.forget()
    await gets(lab.node(1), target, old)
    assert.deepEqual(
      front.requests().filter((request) => /^GET (manifests|blobs)/.test(request)),
      [],
    )
    assert.equal(tagStep(await explain(2, target)), 'current')

    const moved = await push(target, 'new')
    const explained = await explain(2, target)
    assert.deepEqual([tagStep(explained), explained.digest], ['moved', moved.root.digest])
    const sentBefore = fromUpstream()
    await Promise.all(lab.nodes.map((node) => gets(node, target, moved)))
    assert.ok(fromUpstream() - sentBefore < 1.5 * layerBytes, `${fromUpstream() - sentBefore} bytes`)
  })

  it('latest is current, and in an outage the build that was served last wins against the majority', async () => {
    const target = 'open/app:latest'
    const old = await held(target)
    await gets(lab.node(1), target, old)
    const moved = await push(target, 'new')
    await gets(lab.node(2), target, moved)
    for (const node of lab.nodes) await readyForOutage(node, target, moved)
    intercept = async () => 503
    await gets(lab.node(2), target, moved)
    await gets(lab.node(0), target, moved)
    const explained = await explain(0, target)
    assert.deepEqual([explained.outcome, tagStep(explained)], ['cluster', 'unchecked'])
    assert.equal(explained.last.find((one) => one.target === 'latest')?.reasonCode, 'tag-unchecked')

    // A rollback, which one node sees without a download.
    intercept = undefined
    await lab.push(target, old)
    await gets(lab.node(1), target, old)
    await lab.node(1).starling.stop()
    await lab.node(1).starling.start()
    await readyForOutage(lab.node(2), target, old)
    intercept = async () => 503
    await gets(lab.node(2), target, old)
  })

  it('Docker schema 2 manifests and lists come from a peer unchanged, also in an outage', async () => {
    const build = async (seed: string, platform = hostPlatform()) => {
      const image = await buildImage({ seed, platform, layers: [{ sizeBytes: 100_000, gzip: true }] })
      return { image: await dockerImage(image), platform }
    }
    const foreign = await build('foreign', { os: 'linux', architecture: 'riscv64' })
    const images = Object.entries({
      'open/docker:manifest': (await build('alone')).image,
      'open/docker:list': await dockerList([foreign, await build('listed')]),
    })
    async function assertAllArrive(node: LabNode): Promise<void> {
      for (const [target, image] of images) {
        await gets(node, target, image)
        const row = await node.containerd.ctr('images', 'ls', `name==${registry}/${target}`)
        assert.ok(row.includes(image.root.mediaType), row)
        assert.deepEqual(await wrongBlobs(node.containerd, without(image, foreign.image.blobs.keys())), [])
      }
    }
    for (const [target, image] of images) await lab.push(target, image)
    await assertAllArrive(lab.node(0))
    for (const [target, image] of images)
      for (const node of lab.nodes) await readyForOutage(node, target, image)

    front.forget()
    await assertAllArrive(lab.node(1))
    assert.deepEqual(
      front.requests().filter((request) => /^GET (manifests|blobs)/.test(request)),
      [],
    )
    intercept = async () => 503
    await assertAllArrive(lab.node(2))
  })

  it('a slow registry decides, and a deleted tag comes from peers', async () => {
    const target = 'open/slow:1'
    await held(target)
    const moved = await push(target, 'new')
    let slowRequests = 2
    intercept = async (path) =>
      path.endsWith('/manifests/1') && slowRequests-- > 0
        ? elapse(tagCheckMs + 500, "the registry's latency").then(() => undefined)
        : undefined
    await gets(lab.node(1), target, moved)
    await readyForOutage(lab.node(2), target, moved)
    intercept = async (path) => (path.includes('/manifests/') ? 404 : undefined)
    await gets(lab.node(2), target, moved)
  })

  it("Starling's import takes precedence over the registry until it is removed", async () => {
    const target = 'open/patched:1'
    const original = await held(target)
    const patched = await buildImage({ seed: 'patched', layers: [{ sizeBytes: layerBytes }] })
    await importWithStarling(lab.node(1), target, patched)
    for (const node of lab.nodes) await readyForOutage(node, target, patched)
    for (const node of [lab.node(1), lab.node(2), lab.node(0)]) await gets(node, target, patched)
    await lab.node(1).containerd.ctr('images', 'rm', `${registry}/${target}`)
    await eventually(async () => tagStep(await explain(2, target)) === 'moved')
    await gets(lab.node(2), target, original)
  })

  it("ctr's import yields to a working registry, and is the newest build in an outage", async () => {
    const target = 'open/hotfix:1'
    const original = await held(target)
    const hotfix = await buildImage({ seed: 'public hotfix', layers: [{ sizeBytes: 1_000 }] })
    await lab.import(1, `${registry}/${target}`, hotfix)
    await readyForOutage(lab.node(2), target, hotfix)
    intercept = async () => 503
    await gets(lab.node(2), target, hotfix)
    intercept = undefined
    assert.equal((await explain(2, target)).digest, original.root.digest)
    assert.equal(await likeControl(lab.node(2), target), original.config.digest)
  })

  it("in a private repository, any import is public, but only Starling's outranks the registry", async () => {
    const [importer, other, target] = [lab.node(0), lab.node(2), 'team/hotfix:1']
    const hotfix = await buildImage({ seed: 'private hotfix', layers: [{ sizeBytes: 1_000 }] })
    const byDigest = `team/hotfix@${hotfix.root.digest}`
    await gets(lab.node(1), target, await push(target, 'old'), pullSecret)
    await lab.import(0, `${registry}/${target}`, hotfix)
    await waitHolders(other.starling, `${registry}/${byDigest}`, ['node-1'])
    await eventually(async () => (await explain(2, byDigest)).outcome === 'cluster', waiting)

    const next = await push(target, 'new')
    assert.equal(await likeControl(other, target, pullSecret), next.config.digest)

    await importWithStarling(importer, target, hotfix)
    await readyForOutage(other, target, hotfix)
    await gets(other, target, hotfix)
  })

  it('if the registry names a build but does not serve it, only a pod without the policy Always gets the old one', async () => {
    const [node, target] = [lab.node(2), 'open/quota:1']
    const name = `${registry}/${target}`
    const old = await held(target)
    const next = await push(target, 'new')
    const wait = (pullPolicy: string) => apis[2]?.pods.set('pod', failingPod(name, pullPolicy))
    intercept = async (path) => (path.includes('/manifests/sha256') ? 429 : undefined)
    assert.equal(await likeControl(node, target), 'failed')
    await elapse(10_000, "the kubelet's back-off")
    assert.equal(await likeControl(node, target), 'failed', 'no pod shows the policy')
    wait('Always')
    await elapse(10_000, "the kubelet's back-off")
    assert.equal(await likeControl(node, target), 'failed')
    await eventually(() => reports(node, 'PULL_FAILING', 'imagePullPolicy'), { timeoutMs: 30_000 })
    const explained = await explain(2, target)
    assert.deepEqual([explained.outcome, tagStep(explained)], ['fails', 'not-served'])

    wait('IfNotPresent')
    await elapse(10_000, "the kubelet's back-off")
    assert.equal((await explain(2, target)).digest, old.root.digest)
    await gets(node, target, old)
    await eventually(() => reports(node, 'OLD_BUILD_SERVED', name), waiting)
    intercept = undefined
    assert.equal(await likeControl(node, target), next.config.digest)
    await eventually(async () => !(await reports(node, 'OLD_BUILD_SERVED', name)), waiting)
  })

  for (const setting of ['credentials', [`${registry}/closed`], []] as const) {
    const label = typeof setting === 'string' ? setting : `list${setting.length}`
    it(`with private: ${JSON.stringify(setting)}, the registry resolves a private tag, and peers a public one that it does not`, async (t) => {
      const others = setting === installedSettings.private ? {} : { public: undefined }
      for (const { starling } of lab.nodes)
        await setPrivate(starling, typeof setting === 'string' ? setting : [...setting], others)
      const target = `closed/${label}:latest`
      const old = await push(target, 'old')
      await gets(lab.node(0), target, old, pullSecret)
      await waitHolders(lab.node(1).starling, `${registry}/${target}`, ['node-1'])
      await assert.rejects(pull(lab.node(1), `${registry}/${target}`))
      await gets(lab.node(1), target, await push(target, 'new'), pullSecret)

      const open = await held(`open/${label}:latest`)
      const moved = await push(`open/${label}:latest`, 'new')
      assert.notEqual(open.root.digest, moved.root.digest)
      await gets(lab.node(1), `open/${label}:latest`, moved)
      await readyForOutage(lab.node(2), `open/${label}:latest`, moved)
      // The registry accepts requests, and never responds.
      const outage = Promise.withResolvers<number>()
      intercept = () => outage.promise
      const startedMs = performance.now()
      await gets(lab.node(2), `open/${label}:latest`, moved).finally(() => outage.resolve(503))
      t.diagnostic(`the pull took ${Math.round(performance.now() - startedMs)} ms`)
      intercept = async () => 503
      if (label !== 'list0') await assert.rejects(pull(lab.node(2), `${registry}/${target}`))
    })
  }

  it('without a check, holders that have vanished delay only the request for the tag', async (t) => {
    const [puller, holders] = [lab.node(2), [lab.node(0), lab.node(1)]]
    await setPrivate(puller.starling, ['other.test'], { public: undefined, resolveTags: true })
    const target = 'open/vanished:1'
    const image = await push(target, 'only')
    for (const holder of holders) await gets(holder, target, image)
    // A query by name would make the node read the manifest.
    for (const digest of image.blobs.keys()) await waitHolders(puller.starling, digest, ['node-1', 'node-2'])
    for (const { starling } of holders) starling.pause()
    t.after(() => holders.map(({ starling }) => starling.resume()))
    const startedMs = performance.now()
    await gets(puller, target, image)
    t.diagnostic(`the pull took ${Math.round(performance.now() - startedMs)} ms`)
    const failed = (await explain(2, target)).last.filter(({ reasonCode }) => reasonCode === 'holders-failed')
    assert.deepEqual(
      failed.map((request) => request.target),
      ['1'],
    )
  })
})
