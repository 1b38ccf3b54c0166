// Incidents with one cause each. The views must name the pods, and be clear a minute after the fix that they advise.
// `.tmp/incidents` gets the output of status and a screenshot of each.

import assert from 'node:assert/strict'
import { mkdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { type Cause, causesOf } from '../../lib/node/ops/page/causes.js'
import { Browser } from '../support/browser.ts'
import { newestContainerd, releasePath } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { endBy } from '../support/processes.ts'
import { projectDir } from '../support/project.ts'
import { skipWithout } from '../support/requirements.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { writeK3sHosts, writeK3sKeys } from './kubernetes/k3s-files.ts'
import { fillTo90Percent, keepFull, mountSmallDisk } from './kubernetes/small-disk.ts'

const programs = await findKubernetes()
const skip = ('missing' in programs && programs.missing) || skipWithout('chromium')
const waiting = { timeoutMs: 180_000, intervalMs: 2000 }
const minuteMs = 60_000
/** The first registry requires credentials. */
const ports = [5461, 5462, 5463]
const hosts = ports.map((port) => `${registryName}:${port}`)
const [api, web, cache] = ['shop/api', 'shop/web', 'lib/cache'].map(
  (name, index) => `${hosts[index]}/${name}:1`,
) as [string, string, string]
const contentDir = `${k3sLayout.root}/io.containerd.content.v1.content`

describe('the views of a cluster during an incident', { skip }, () => {
  const undo = new AsyncDisposableStack()
  const registries: UpstreamRegistry[] = []
  let cluster: KubeCluster
  let shell: Shell
  let [first, second, third] = [] as unknown as [KubeMachine, KubeMachine, KubeMachine]
  let otherViewer: KubeMachine | undefined
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const starling = async (command: string) =>
    JSON.parse(await shell(`kubectl starling ${command} --output json || true`))
  const storageDir = () => join(cluster.dir, 'private-storage')
  const apply = (namespace: string, kind: string, name: string, rest: object) =>
    cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind, metadata: { name, namespace }, ...rest }))

  function setSecret(namespace: string, password: string = pullSecret.password) {
    const auths = { [`${hosts[0]}`]: { ...pullSecret, password, email: namespace } }
    const stringData = { '.dockerconfigjson': JSON.stringify({ auths }) }
    return apply(namespace, 'Secret', 'pull', { type: 'kubernetes.io/dockerconfigjson', stringData })
  }

  async function push(image: string) {
    const { registry, repository, tag = '' } = parseReference(image)
    const content = await sleepingImage(image, 2_000_000)
    await registries[hosts.indexOf(registry)]?.store(repository, tag, content)
    return content
  }

  function podSpec(node: KubeMachine, images: readonly string[]) {
    const containers = images.map((image, index) => ({ name: `c${index}`, image, imagePullPolicy: 'Always' }))
    const common = {
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      imagePullSecrets: [{ name: 'pull' }],
    }
    return { nodeName: node.name, ...common, containers }
  }

  const create = (namespace: string, name: string, node: KubeMachine, ...images: string[]) =>
    apply(namespace, 'Pod', name, { spec: podSpec(node, images) })

  /** Creates a Deployment, which replaces a deleted pod. Returns its pod as `NAMESPACE/NAME`. */
  async function deploy(namespace: string, app: string, node: KubeMachine, ...images: string[]) {
    const template = { metadata: { labels: { app } }, spec: podSpec(node, images) }
    const spec = { selector: { matchLabels: { app } }, template }
    await apply(namespace, 'Deployment', app, { apiVersion: 'apps/v1', spec })
    const list = () => kubectl('get', 'pods', '-n', namespace, '-l', `app=${app}`, '-o', 'name')
    return eventually(async () => (await list()).trim().replace(/^pod/, namespace) || undefined, waiting)
  }

  async function deletePods(...pods: string[]) {
    for (const [namespace = '', name = ''] of pods.map((pod) => pod.split('/')))
      await kubectl('delete', 'pod', name, '-n', namespace, '--wait=false')
  }

  const isAvailable = (namespace: string, app: string) =>
    kubectl('wait', `deployment/${app}`, '-n', namespace, '--for=condition=Available', '--timeout=3m')

  const runs = (namespace: string, name: string) =>
    eventually(async () => /Running/.test(await kubectl('get', 'pod', name, '-n', namespace)), {
      ...waiting,
      what: `${namespace}/${name} runs`,
    })

  async function causesOn({ name }: KubeMachine): Promise<Cause[]> {
    const view: ClusterHealthView = await starling(`status --cluster --node ${name}`)
    return causesOf(view, String)
  }

  const failingPods = (causes: readonly Cause[]) =>
    causes.flatMap(({ failures }) => failures.flatMap(({ pods }) => pods)).sort()

  /**
   * Waits until two nodes show the same causes, with these codes, numbers of failing images and failing pods.
   * @param check throws until the causes are final
   */
  async function shows(
    name: string,
    expected: readonly string[],
    pods: readonly string[],
    check?: (causes: readonly Cause[]) => void,
  ): Promise<Cause[]> {
    const folder = join(projectDir, '.tmp', 'incidents', name)
    await mkdir(folder, { recursive: true })
    const causes = await eventually(async () => {
      const causes = await causesOn(first)
      const counts = causes.map(
        ({ code, failures }) => `${code} ${failures.flatMap(({ images }) => images).length}`,
      )
      assert.deepEqual([counts, failingPods(causes)], [expected, pods.toSorted()])
      check?.(causes)
      assert.deepEqual(await causesOn(otherViewer ?? second), causes)
      return causes
    }, waiting)
    const status = await shell('kubectl starling status --cluster || true')
    await writeFile(join(folder, 'status.txt'), status)
    // Chromium aborts its requests if another file adds a network interface, and the link works only once.
    const { picture, text } = await eventually(dashboard, waiting)
    await writeFile(join(folder, 'dashboard.png'), picture)
    for (const view of [status, text]) {
      for (const pod of pods) assert.ok(view.includes(pod), `${pod} in ${view}`)
      if (pods.length > 0) assert.doesNotMatch(view, /can start on another node/)
    }
    return causes
  }

  /** Call right after a fix. A slow command does not count, because only a view that was requested after the limit must be clear. */
  async function clears(test: TestContext, limitMs = minuteMs): Promise<void> {
    const fixedMs = performance.now()
    const causes = await eventually(async () => {
      const isLate = performance.now() - fixedMs > limitMs
      const causes = await causesOn(first)
      return isLate || causes.length === 0 ? causes : undefined
    }, waiting)
    assert.deepEqual(causes, [])
    test.diagnostic(`clear after ${Math.round((performance.now() - fixedMs) / 1000)} s`)
  }

  const ends = () => eventually(async () => (await causesOn(first)).length === 0, waiting)

  async function dashboard(): Promise<{ picture: Buffer; text: string }> {
    await using started = new AsyncDisposableStack()
    const command = started.adopt(
      cluster.control.startKubectl('starling', 'dashboard', '--node', first.name, '--port', '28310'),
      (one) => endBy(one, 'SIGINT'),
    )
    const [url] = await eventually(() => /http:\S+/.exec(String(command.stdout?.read())) ?? undefined, {
      ...waiting,
      intervalMs: 100,
    })
    const browser = started.use(await Browser.start())
    await browser.look({ width: 1280, height: 800 })
    await browser.open(url)
    await browser.until("document.querySelector('#attention li')", 'the list of problems')
    const picture = await browser.picture()
    await browser.look({ width: 390, height: 800 })
    assert.equal(await browser.evaluate('document.documentElement.scrollWidth'), 390)
    return { picture, text: await browser.evaluate<string>('document.body.innerText') }
  }

  before(async () => {
    if ('missing' in programs) return
    process.env.PATH = releasePath(await newestContainerd())
    cluster = undo.use(await startKubernetes(programs, 3, k3sLayout))
    ;[first, second, third] = cluster.machines as [KubeMachine, KubeMachine, KubeMachine]
    await kubectl('taint', 'nodes', '--all', 'node.cloudprovider.kubernetes.io/uninitialized-')
    shell = await openWorkstation(cluster, programs)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    for (const port of ports)
      registries.push(
        await cluster.startRegistry({
          port,
          ...(port === ports[0] && { htpasswdFile, storageDir: storageDir() }),
        }),
      )
    const { repository, tag = '' } = parseReference(nodeReference)
    await cluster.registry.store(repository, tag, await nodeImage())
    for (const node of cluster.machines) {
      await node.type('sh', '-c', `cat ${cluster.dir}/ca.crt >>/etc/ssl/certs/ca-certificates.crt`)
      await writeK3sKeys(node, cluster.dir)
      await writeK3sHosts(node, { hasEmbeddedMirror: false })
    }
    await mountSmallDisk(third, contentDir)
    await shell(codeBlocks('README.md', 'sh', 'Install').join(''))
    for (const namespace of ['shop', 'staging']) {
      await kubectl('create', 'namespace', namespace)
      await setSecret(namespace)
    }
    for (const image of [api, web, cache]) await push(image)
    await create('shop', 'shop', first, api, web, cache)
    await runs('shop', 'shop')
    await eventually(async () => {
      const all: ImageView[] = await starling(`images --node ${second.name}`)
      return [api, web, cache].every(
        (image) => all.find((one) => one.reference === image)?.withoutRegistry?.pullable,
      )
    }, waiting)
  })
  after(() => undo.disposeAsync())

  const fixOf = ([cause]: readonly Cause[]) => cause?.failures[0]?.fix ?? ''

  it('a mistyped tag appears with its pod and the tags that exist, and ends with that pod', async (test) => {
    const pod = await deploy('shop', 'checkout', second, api.replace(/1$/, 'l'))
    const causes = await shows('tag', ['PULL_FAILING 1'], [pod])
    assert.match(fixOf(causes), /^Correct/)
    assert.match(causes[0]?.failures[0]?.reason ?? '', /tag 1$/)
    await kubectl('set', 'image', 'deployment/checkout', `c0=${api}`, '-n', 'shop')
    await clears(test)
    await isAvailable('shop', 'checkout')
  })

  it('a revoked secret appears with its pod and its name', async (test) => {
    await setSecret('shop', 'revoked')
    const pod = await deploy('shop', 'orders', second, api)
    const causes = await shows('secret', ['PULL_FAILING 1'], [pod], (all) =>
      assert.match(fixOf(all), /^Renew/),
    )
    assert.match(causes[0]?.failures[0]?.fix ?? '', /shop\/pull/)
    await setSecret('shop')
    await deletePods(pod)
    await clears(test)
    await isAvailable('shop', 'orders')
  })

  it('a private tag that retention has deleted appears with its pod, and does not blame the secret first', async (test) => {
    const tags = join(storageDir(), 'docker/registry/v2/repositories/shop/api/_manifests/tags')
    await rm(join(tags, '1'), { recursive: true })
    const pod = await deploy('shop', 'moved', third, api)
    const causes = await shows('retention', ['PULL_FAILING 1'], [pod])
    assert.match(fixOf(causes), /^Push.*starling outage /)
    await shell(`kubectl starling outage ${hosts[0]}`)
    await deletePods(pod)
    await isAvailable('shop', 'moved')
    await shell(`kubectl starling outage ${hosts[0]} --end`)
    await push(api)
    await clears(test)
    await kubectl('delete', 'deployment/moved', '-n', 'shop')
  })

  it('a full disk appears as the cause, with its node and its pod', async () => {
    await fillTo90Percent(third, contentDir)
    await shows('low-disk', ['DISK_LOW 0'], [], ([low]) => assert.deepEqual(low?.nodes, [third.name]))
    const free = await keepFull(third, contentDir)
    await eventually(async () => (await causesOn(first))[0]?.code === 'DISK_FULL', waiting)
    await create('shop', 'full', third, web)
    const [cause] = await shows('disk', ['DISK_FULL 0', 'PULL_FAILING 1'], ['shop/full'])
    assert.deepEqual([cause?.nodes, cause?.pods], [[third.name], ['shop/full']])
    const explained = await shell(`kubectl starling explain ${web} --node ${third.name} || true`)
    assert.match(explained, new RegExp(`^(?=.*a pull here fails)(?=.*shop/full).*${contentDir}`, 's'))
    await free()
    await runs('shop', 'full')
    await ends()
  })

  it('three registries that are down appear as causes, with their failing images and pods', async (test) => {
    const [newWeb, newCache] = [web, cache].map((image) => image.replace(/1$/, '2')) as [string, string]
    for (const image of [newWeb, newCache]) await push(image)
    await Promise.all(registries.map((registry) => registry.stop()))
    for (const node of cluster.machines) await create('shop', `served-${node.name}`, node, api, web, cache)
    for (const node of cluster.machines) await runs('shop', `served-${node.name}`)
    await kubectl('delete', 'pods', '-n', 'shop', `served-${third.name}`)
    const pods = [
      await deploy('staging', 'api', third, api),
      await deploy('shop', 'new', second, newWeb, newCache),
    ]
    const causes = await shows('outage', Array(3).fill('REGISTRY_UNREACHABLE 1'), [...pods, pods[1] ?? ''])
    assert.doesNotMatch(JSON.stringify(causes), /HTTPS_PROXY|imagePullSecrets|starling import/)
    const restoredMs = Date.now()
    await Promise.all(registries.map((registry) => registry.start()))
    await deletePods(...pods)
    await clears(test)
    await Promise.all([isAvailable('staging', 'api'), isAvailable('shop', 'new')])
    const { upstreams = [] }: ClusterHealthView = await starling('status')
    for (const { registry, since = '' } of upstreams)
      if (hosts.includes(registry)) assert.ok(Date.parse(since) > restoredMs - 1000, registry)
  })

  it('a missing layer appears as the cause', async () => {
    const image = `${hosts[0]}/shop/billing:1`
    const { layers } = await push(image)
    const ctr = (...args: string[]) => first.type('ctr', '-n', 'k8s.io', ...args)
    await ctr('images', 'pull', '--user', `${pullSecret.username}:${pullSecret.password}`, image)
    await ctr('content', 'rm', `${layers.at(-1)?.digest}`)
    await create('shop', 'billing', first, image)
    await runs('shop', 'billing')
    await eventually(async () => (await causesOn(first))[0]?.code === 'COPIES_MISSING', waiting)
    await registries[0]?.stop()
    await create('shop', 'billing-2', second, image)
    const [cause] = await shows('layer', ['REGISTRY_UNREACHABLE 1', 'COPIES_MISSING 0'], ['shop/billing-2'])
    assert.match(cause?.failures[0]?.reason ?? '', /layer/)
    await kubectl('delete', 'pods', '-n', 'shop', 'billing-2')
    await registries[0]?.start()
    await shell('kubectl starling repair')
    await eventually(
      async () => !(await causesOn(first)).some(({ code }) => code === 'COPIES_MISSING'),
      waiting,
    )
    await registries[0]?.stop()
    await create('shop', 'billing-3', second, image)
    await runs('shop', 'billing-3')
    await registries[0]?.start()
    await ends()
  })

  it('a dead node appears as an incident with its pods, and ends when it is started or deleted', async (test) => {
    // The third machine's content is in memory, so it would not survive the power loss.
    otherViewer = third
    const pod = await deploy('shop', 'payments', second, web)
    await isAvailable('shop', 'payments')
    await second.halt()
    const [cause] = await shows('node', ['NODE_MISSING 0'], [], ([found]) => {
      assert.ok(found?.pods?.includes(pod))
      assert.match(found?.fixes.join() ?? '', new RegExp(`kubectl delete node ${second.name}`))
    })
    assert.ok(cause?.title.includes(second.name))
    assert.match(await shell('kubectl starling status --cluster || true'), /^incident: +1 node/m)
    await second.boot()
    await clears(test)
    // The third machine's disk is too small for a second kept copy, so it is the one to delete.
    await third.halt()
    await eventually(async () => (await causesOn(first))[0]?.code === 'NODE_MISSING', waiting)
    await kubectl('delete', 'node', third.name)
    // Kubernetes takes up to a minute to delete the pods of a deleted Node.
    await clears(test, 2 * minuteMs)
  })
})
