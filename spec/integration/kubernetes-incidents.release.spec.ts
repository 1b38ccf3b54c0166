// Five incidents, each with one cause and a fix that works. `.tmp/incidents` gets the output of status and a screenshot of each.

import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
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

const programs = await findKubernetes()
const skip = ('missing' in programs && programs.missing) || skipWithout('chromium')
const waiting = { timeoutMs: 180_000, intervalMs: 2000 }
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
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const starling = async (command: string) =>
    JSON.parse(await shell(`kubectl starling ${command} --output json || true`))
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

  function create(namespace: string, name: string, node: KubeMachine, ...images: string[]) {
    const containers = images.map((image, index) => ({ name: `c${index}`, image, imagePullPolicy: 'Always' }))
    const common = {
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      imagePullSecrets: [{ name: 'pull' }],
    }
    return apply(namespace, 'Pod', name, { spec: { nodeName: node.name, ...common, containers } })
  }

  const runs = (namespace: string, name: string) =>
    eventually(async () => /Running/.test(await kubectl('get', 'pod', name, '-n', namespace)), {
      ...waiting,
      what: `${namespace}/${name} runs`,
    })

  async function causesOn({ name }: KubeMachine): Promise<Cause[]> {
    const view: ClusterHealthView = await starling(`status --cluster --node ${name}`)
    return causesOf(view, String)
  }

  /** Waits until two nodes show the same causes, with these codes and numbers of failing images. */
  async function shows(name: string, expected: readonly string[]): Promise<Cause[]> {
    const folder = join(projectDir, '.tmp', 'incidents', name)
    await mkdir(folder, { recursive: true })
    try {
      return await eventually(async () => {
        const causes = await causesOn(first)
        const counts = causes.map(
          ({ code, failures }) => `${code} ${failures.flatMap(({ images }) => images).length}`,
        )
        assert.deepEqual(counts, expected)
        assert.deepEqual(await causesOn(second), causes)
        return causes
      }, waiting)
    } finally {
      await writeFile(join(folder, 'status.txt'), await shell('kubectl starling status --cluster || true'))
      // Chromium aborts its requests if another file adds a network interface, and the link works only once.
      await writeFile(join(folder, 'dashboard.png'), await eventually(screenshot, waiting))
    }
  }

  const ends = () =>
    eventually(async () => {
      assert.deepEqual(await causesOn(first), [])
      return true
    }, waiting)

  async function screenshot(): Promise<Buffer> {
    const { startKubectl } = cluster.control
    const selector = ['-l', 'app.kubernetes.io/name=starling', `--field-selector=spec.nodeName=${first.name}`]
    const pod = (await kubectl('get', 'pods', '-n', 'starling', ...selector, '-o', 'name')).trim()
    await using started = new AsyncDisposableStack()
    const outputOf = async (...args: string[]) => {
      const child = started.adopt(startKubectl(...args), (one) => endBy(one, 'SIGTERM'))
      return String(await eventually(() => child.stdout?.read(), { ...waiting, intervalMs: 100 }))
    }
    const text = await outputOf(
      'exec',
      '-n',
      'starling',
      pod,
      '--',
      'starling',
      'dashboard',
      '--port',
      '28310',
    )
    const [, args = '', url = ''] = /kubectl (port-forward .*?)\n.*(http:\S+)/s.exec(text) ?? []
    await outputOf(...args.split(' '))
    const browser = started.use(await Browser.start())
    await browser.look({ width: 1280, height: 800 })
    await browser.open(url)
    await browser.until("document.querySelector('#attention li')", 'the list of problems')
    return await browser.picture()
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
      registries.push(await cluster.startRegistry({ port, ...(port === ports[0] && { htpasswdFile }) }))
    const { repository, tag = '' } = parseReference(nodeReference)
    await cluster.registry.store(repository, tag, await nodeImage())
    for (const node of cluster.machines) {
      await node.type('sh', '-c', `cat ${cluster.dir}/ca.crt >>/etc/ssl/certs/ca-certificates.crt`)
      await writeK3sKeys(node, cluster.dir)
      await writeK3sHosts(node, { hasEmbeddedMirror: false })
    }
    const ownDisk = `cp -a $0 /run/content && mount -t tmpfs -o size=400m tmpfs $0 && cp -a /run/content/. $0`
    await third.type('sh', '-c', ownDisk, contentDir)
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

  it('a revoked secret appears as a failing pull, with a fix that names the pull secrets', async () => {
    await setSecret('shop', 'revoked')
    await create('shop', 'revoked', second, api)
    const [cause] = await shows('secret', ['PULL_FAILING 1'])
    assert.match(cause?.failures[0]?.fix ?? '', /imagePullSecrets/)
    await setSecret('shop')
    await runs('shop', 'revoked')
    await ends()
  })

  it('a full disk appears as the cause, with its node', async () => {
    // The writer also takes the space of the kept copies that Starling releases.
    const fill = 'while [ -e /run/fills ]; do cat /dev/zero >>$0/filler; sleep 0.2; done; rm $0/filler'
    await third.type('sh', '-c', `touch /run/fills; (${fill}) >/dev/null 2>&1 &`, contentDir)
    await eventually(async () => (await causesOn(first))[0]?.code === 'DISK_FULL', waiting)
    await create('shop', 'full', third, web)
    const [cause] = await shows('disk', ['DISK_FULL 0'])
    assert.deepEqual(cause?.nodes, [third.name])
    await third.type('rm', '/run/fills')
    await runs('shop', 'full')
    await ends()
  })

  it('three registries that are down appear as causes, with their failing images', async () => {
    const [newWeb, newCache] = [web, cache].map((image) => image.replace(/1$/, '2')) as [string, string]
    for (const image of [newWeb, newCache]) await push(image)
    await Promise.all(registries.map((registry) => registry.stop()))
    for (const node of cluster.machines) await create('shop', `served-${node.name}`, node, api, web, cache)
    for (const node of cluster.machines) await runs('shop', `served-${node.name}`)
    await kubectl('delete', 'pods', '-n', 'shop', `served-${third.name}`)
    await create('staging', 'api', third, api)
    await create('shop', 'new', second, newWeb, newCache)
    const causes = await shows('outage', Array(3).fill('REGISTRY_UNREACHABLE 1'))
    assert.doesNotMatch(JSON.stringify(causes), /HTTPS_PROXY|imagePullSecrets/)
    const restoredMs = Date.now()
    await Promise.all(registries.map((registry) => registry.start()))
    await Promise.all([runs('staging', 'api'), runs('shop', 'new')])
    await ends()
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
    const [cause] = await shows('layer', ['REGISTRY_UNREACHABLE 1', 'COPIES_MISSING 0'])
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

  it('a dead node appears as missing, by its name', async () => {
    await third.halt()
    await eventually(async () => (await causesOn(first))[0]?.code === 'NODE_MISSING', waiting)
    const [cause] = await shows('node', ['NODE_MISSING 0'])
    assert.ok(cause?.title.includes(third.name))
  })
})
