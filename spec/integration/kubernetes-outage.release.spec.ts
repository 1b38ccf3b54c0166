import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { setTimeout as delay } from 'node:timers/promises'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { parseReference } from '../../lib/base/core/reference.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { writeK3sHosts, writeK3sKeys } from './kubernetes/k3s-files.ts'

const programs = await findKubernetes()
const waiting = { timeoutMs: 180_000, intervalMs: 2000 }
const replacementIntervalMs = 120_000
/** K3s has no file for this registry, so only `"*"` covers it. */
const privateHost = `${registryName}:5446`
const namespaces = ['shop', 'bank'] as const
const imageOf = (namespace: string, name: string) =>
  name === 'web' ? `docker.io/${namespace}/web:latest` : `${privateHost}/${namespace}/${name}:main`

interface Pod {
  readonly spec: { readonly nodeName?: string }
  readonly status: {
    readonly containerStatuses?: readonly { imageID: string; state: { waiting?: { reason: string } } }[]
  }
}

describe('an outage drill after the installation of the README', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let guarded: UpstreamRegistry
  let shell: Shell
  /** The digest that each workload has run last, by its image. */
  const builds = new Map<string, string>()
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const ctr = (node: KubeMachine, ...args: string[]) => node.type('ctr', '-n', 'k8s.io', ...args)
  const namesOn = async (node: KubeMachine) =>
    (await ctr(node, 'images', 'ls', '-q')).split('\n').filter(Boolean)

  const apply = (namespace: string, apiVersion: string, kind: string, name: string, rest: object) =>
    cluster.control.apply(
      JSON.stringify({ apiVersion, kind, metadata: { name, namespace, labels: { app: name } }, ...rest }),
    )

  const podSpec = (container: object) => ({
    hostNetwork: true,
    terminationGracePeriodSeconds: 0,
    imagePullSecrets: [{ name: 'pull' }],
    containers: [{ name: 'app', imagePullPolicy: 'Always', ...container }],
  })

  function setSecret(namespace: string, secret: object) {
    const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: secret } }) }
    return apply(namespace, 'v1', 'Secret', 'pull', { type: 'kubernetes.io/dockerconfigjson', stringData })
  }

  async function push(image: string, seed = ''): Promise<void> {
    const { registry, repository, tag = '' } = parseReference(image)
    const content = await sleepingImage(image + seed, 200_000)
    await (registry === privateHost ? guarded : cluster.registry).store(repository, tag, content)
    builds.set(image, content.root.digest)
  }

  const podsOf = async (namespace: string, app: string) =>
    (await cluster.control.get<{ items: Pod[] }>(`namespaces/${namespace}/pods?labelSelector=app=${app}`))
      .items

  /** Waits until a workload has started its last build, and returns the node. */
  async function started(namespace: string, app: string): Promise<string> {
    const digest = builds.get(imageOf(namespace, app)) ?? assert.fail()
    const nodeOf = async () =>
      (await podsOf(namespace, app)).find(({ status }) =>
        status.containerStatuses?.[0]?.imageID.endsWith(digest),
      )?.spec.nodeName
    return eventually(nodeOf, { ...waiting, what: `${namespace}/${app} starts` }).catch(async (cause) => {
      const log = await shell(
        'kubectl -n starling logs -l app.kubernetes.io/name=starling --prefix --tail=25; kubectl starling images',
      )
      throw new Error(log + (await kubectl('get', 'events', '-n', namespace)), { cause })
    })
  }

  async function refused(
    namespace: string,
    nodeName: string,
    container: object,
    cause = /\b424\b|connection refused/,
  ): Promise<void> {
    await apply(namespace, 'v1', 'Pod', 'other', { spec: { nodeName, ...podSpec(container) } })
    const result = await eventually(async () => {
      const [status] = (await podsOf(namespace, 'other'))[0]?.status.containerStatuses ?? []
      return (
        status?.imageID ||
        (/ErrImagePull|ImagePullBackOff/.test(status?.state.waiting?.reason ?? '') && 'refused')
      )
    }, waiting)
    assert.equal(result, 'refused', JSON.stringify(container))
    // Containerd 1.x reports its own error, and later versions that of the mirror.
    const selector = ['events', '-n', namespace, '--field-selector=involvedObject.name=other']
    await eventually(async () => cause.test(await kubectl('get', ...selector)), waiting)
    await kubectl('delete', ...selector)
    await kubectl('delete', 'pod/other', '-n', namespace, '--force')
  }

  async function runIdleWorkloads(): Promise<void> {
    await kubectl('create', 'job', 'once', '--from=cronjob/report', '-n', 'bank')
    await kubectl('scale', 'deployment/idle', '--replicas=1', '-n', 'shop')
    await Promise.all([started('bank', 'report'), started('shop', 'idle')])
    await kubectl('delete', 'job/once', '-n', 'bank')
    await kubectl('scale', 'deployment/idle', '--replicas=0', '-n', 'shop')
  }

  const isPredicted = () =>
    eventually(async () => {
      const { outage }: { outage: OutageReadiness } = JSON.parse(
        await shell('kubectl starling status --output json'),
      )
      assert.partialDeepStrictEqual(outage, { ready: outage.inUse, unknown: 0 })
      const images: ImageView[] = JSON.parse(await shell('kubectl starling images --output json'))
      for (const [image, digest] of builds) {
        const { inUse, kept, withoutRegistry } =
          images.find((one) => one.reference === image && one.digest === digest) ?? {}
        const reason = image.startsWith(privateHost) ? 'namespaces' : 'public'
        assert.deepEqual([image, inUse, kept?.by.length, withoutRegistry?.reason], [image, true, 2, reason])
      }
      return true
    }, waiting)

  async function prepare(node: KubeMachine): Promise<void> {
    await node.type('sh', '-c', `cat ${cluster.dir}/ca.crt >>/etc/ssl/certs/ca-certificates.crt`)
    await writeK3sKeys(node, cluster.dir)
    await writeK3sHosts(node, { hasEmbeddedMirror: false })
  }

  const initialize = () =>
    kubectl('taint', 'nodes', '--all', 'node.cloudprovider.kubernetes.io/uninitialized-')

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2, k3sLayout)
    await initialize()
    shell = await openWorkstation(cluster, programs)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    guarded = await cluster.startRegistry({ port: 5446, htpasswdFile })
    const { repository, tag = '' } = parseReference(nodeReference)
    await cluster.registry.store(repository, tag, await nodeImage())
    for (const node of cluster.machines) await prepare(node)
    await shell(codeBlocks('README.md', 'sh', 'Install').join(''))
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('predicts that every workload can start, also after garbage collection', async (test) => {
    for (const namespace of namespaces) {
      await kubectl('create', 'namespace', namespace)
      await setSecret(namespace, pullSecret)
      for (const app of ['web', 'api', namespace === 'shop' ? 'idle' : 'report']) {
        const image = imageOf(namespace, app)
        await push(image)
        const metadata = { labels: { app } }
        const job = {
          metadata,
          spec: { restartPolicy: 'Never', ...podSpec({ image, command: ['/sleep', '0'] }) },
        }
        const template = { metadata, spec: podSpec({ image }) }
        await (app === 'report'
          ? apply(namespace, 'batch/v1', 'CronJob', app, {
              spec: { schedule: '@yearly', jobTemplate: { spec: { template: job } } },
            })
          : apply(namespace, 'apps/v1', 'Deployment', app, {
              spec: { selector: { matchLabels: { app } }, template },
            }))
      }
    }
    for (const namespace of namespaces) for (const app of ['web', 'api']) await started(namespace, app)
    await push(imageOf('shop', 'api'), 'second build')
    await kubectl('rollout', 'restart', 'deployment/api', '-n', 'shop')
    await started('shop', 'api')
    await runIdleWorkloads()
    await isPredicted()
    // The kubelet's own collection, which the spec kubernetes-keep waits for, removes an unused image with all its names.
    for (const node of cluster.machines) {
      const unused = (await ctr(node, 'images', 'ls'))
        .split('\n')
        .filter((line) =>
          [imageOf('shop', 'idle'), imageOf('bank', 'report')].some((image) =>
            line.includes(`${builds.get(image)}`),
          ),
        )
      if (unused.length > 0)
        await ctr(node, 'images', 'rm', '--sync', ...unused.map((line) => line.replace(/ .*/, '')))
    }
    await isPredicted()
    test.diagnostic(await shell('kubectl starling status; kubectl starling images'))
  })

  it('leaves a revoked secret to the registry, and records no image that a pod only names', async () => {
    const nodeName = await started('bank', 'api')
    await setSecret('bank', { ...pullSecret, password: 'revoked' })
    await refused('bank', nodeName, { image: imageOf('bank', 'report') }, /\b401\b|\b424\b/)
    const spec = { nodeName: await started('shop', 'api'), ...podSpec({ image: imageOf('bank', 'web') }) }
    await apply('bank', 'v1', 'Pod', 'patched', { spec })
    await kubectl('wait', 'pod/patched', '-n', 'bank', '--for=condition=Ready', '--timeout=90s')
    await kubectl('set', 'image', 'pod/patched', '-n', 'bank', `app=${imageOf('shop', 'api')}`)
    await eventually(
      async () => /ErrImagePull|BackOff/.test(JSON.stringify(await podsOf('bank', 'patched'))),
      waiting,
    )
    await kubectl('delete', 'pod/patched', '-n', 'bank', '--force')
    // A secret with the same content would pass the kubelet's own check of another namespace's pull.
    await setSecret('bank', { ...pullSecret, password: 'rotated' })
  })

  it('starts every workload with its last build while the registries are down and every node is replaced', async () => {
    await Promise.all([cluster.registry.stop(), guarded.stop()])
    await shell('kubectl starling export --output starling.tar')
    let nextMs = 0
    for (const old of [...cluster.machines]) {
      await delay(Math.max(0, nextMs - performance.now()))
      nextMs = performance.now() + replacementIntervalMs
      await old.halt()
      await kubectl('delete', 'node', old.name)
      await kubectl('delete', 'pods', '-A', `--field-selector=spec.nodeName=${old.name}`, '--force')
      const added = await cluster.addMachine({ zone: 'a' })
      await eventually(async () => {
        const names = await namesOn(added)
        if (names.length > 0) await ctr(added, 'images', 'rm', '--sync', ...names)
        return names.length === 0
      }, waiting)
      await prepare(added)
      await added.importImages(join(cluster.dir, 'clone', 'starling.tar'))
      await added.enableKubelet()
      await eventually(
        () => kubectl('taint', 'node', added.name, 'node.cloudprovider.kubernetes.io/uninitialized-'),
        waiting,
      )
    }
    for (const namespace of namespaces) for (const app of ['web', 'api']) await started(namespace, app)
    await runIdleWorkloads()
    await isPredicted()
  })

  it("serves neither namespace the other's private image, and logs each pull with its namespace", async () => {
    for (const [owner, other] of [
      ['shop', 'bank'],
      ['bank', 'shop'],
    ] as const) {
      const [image, nodeName] = [imageOf(owner, 'api'), await started(owner, 'api')]
      // The kubelet's record of the owner's pull must not admit another pod.
      await refused(other, nodeName, { image, imagePullPolicy: 'IfNotPresent' })
      for (const { name } of cluster.machines.slice(2))
        await refused(other, name, { image: `${image}@${builds.get(image)}` })
    }
    const log = await shell(
      `kubectl -n starling logs -l app.kubernetes.io/name=starling --tail=-1 | grep '"namespaces"'`,
    )
    const lines = log
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    const served = lines.flatMap((line) =>
      line.level === 'warn' ? `${line.namespaces} ${line.repository}` : [],
    )
    assert.deepEqual([...new Set(served)].sort(), [
      'bank bank/api',
      'bank bank/report',
      'shop shop/api',
      'shop shop/idle',
    ])
  })
})
