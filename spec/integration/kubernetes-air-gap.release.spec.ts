import assert from 'node:assert/strict'
import { appendFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it, type TestContext } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { elapse } from '../support/elapse.ts'
import { eventually } from '../support/eventually.ts'
import { starlingOn } from '../support/kube/chart.ts'
import { type KubeCluster, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { writeDockerArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { certsDir, writeK3sHosts, writeK3sKeys } from './kubernetes/k3s-files.ts'

const programs = await findKubernetes()
const waiting = { timeoutMs: 120_000, intervalMs: 2000 }
const commandsOf = (heading: string) => codeBlocks('docs/guides/air-gap.md', 'sh', heading).join('')
const web = 'docker.io/shop/web:2.4'

describe('a tarball on one K3s node in an air gap', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let shell: Shell
  let holder: KubeMachine
  let other: KubeMachine
  let builds = 0

  /** Writes apps.tar as `docker save` does. */
  async function save(name: string) {
    const image = await buildImage({
      seed: `build ${++builds}`,
      base: await sleepingImage('base'),
      layers: [{ sizeBytes: 5_000_000 }],
      entrypoint: ['/sleep', 'infinity'],
      created: new Date(Date.UTC(2026, 0, builds)),
    })
    const file = join(cluster.dir, 'clone', 'apps.tar')
    await writeDockerArchive(file, name, image)
    return { file, id: image.config.digest }
  }

  /** Imports and labels an image as K3s does for its images directory, and returns its ID. */
  async function preload(name: string): Promise<string> {
    const { file, id } = await save(name)
    const ctr = (...args: string[]) => holder.type('ctr', '-n', 'k8s.io', ...args)
    await holder.importImages(file)
    await ctr('images', 'label', name, 'io.cattle.k3s.pinned=pinned', 'io.cri-containerd.pinned=pinned')
    const source = `containerd.io/distribution.source.${name.replace('/', '=').replace(/:.*/, '')}`
    const [manifest] = (await ctr('images', 'ls', `name=="${name}"`)).match(/sha256:\w+/) ?? assert.fail()
    const { config, layers } = JSON.parse(await ctr('content', 'get', manifest))
    for (const { digest } of [{ digest: manifest }, config, ...layers])
      await ctr('content', 'label', digest, source)
    return id
  }

  async function startsElsewhere(test: TestContext, name: string, id: string, pull = () => other.pull(name)) {
    await eventually(async () => {
      const images = await starlingOn<ImageView[]>(cluster, other, 'images')
      return images.some(
        ({ reference, local, withoutRegistry }) => reference === name && !local && withoutRegistry?.pullable,
      )
    }, waiting)
    const startedMs = performance.now()
    assert.equal(await pull(), id)
    test.diagnostic(`${name}: ${Math.round(performance.now() - startedMs)} ms`)
    const containers = [{ name: 'app', image: name, imagePullPolicy: 'Always' }]
    await runPod(cluster, `app-${builds}`, { image: name, on: other, spec: { containers } })
  }

  const sharesNew = async (test: TestContext, name: string) =>
    startsElsewhere(test, name, await preload(name))
  let webId: string

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2, k3sLayout)
    ;[holder = assert.fail(), other = assert.fail()] = cluster.machines
    await cluster.control.kubectl(
      'taint',
      'nodes',
      '--all',
      'node.cloudprovider.kubernetes.io/uninitialized-',
    )
    shell = await openWorkstation(cluster, programs)
    await importImage(cluster.machines, nodeReference, await nodeImage())
    webId = await preload(web)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('is shared after the installation, while no name of a registry resolves', async (test) => {
    assert.ok((await shell('bin/kubectl-starling install --dry-run=client 2>&1')).includes(nodeReference))
    await shell('bin/kubectl-starling install')
    await startsElsewhere(test, web, webId)
    test.diagnostic(await shell('kubectl starling images; kubectl starling status'))
  })

  it('is replaced by a new tarball, and by an import once K3s has released the tag', async (test) => {
    await sharesNew(test, web)
    const { id } = await save(web)
    const refusal = await failingOutput(shell, commandsOf('Update your images'), 2)
    assert.match(refusal, /agent\/images.*restart k3s/s)
    await holder.type(
      'ctr',
      '-n',
      'k8s.io',
      'images',
      'label',
      web,
      'io.cattle.k3s.pinned=',
      'io.cri-containerd.pinned=',
    )
    await shell(commandsOf('Update your images'))
    for (const node of cluster.machines) assert.equal(await node.pull(web), id)
  })

  it('is shared while a firewall drops packets, also once the registry is blocked', async (test) => {
    await appendFile(join(cluster.dir, 'hosts'), `${holder.address} quay.io\n`)
    await holder.type(
      'nft',
      'add table inet gap { chain in { type filter hook input priority 0; tcp dport 443 drop; }; }',
    )
    await eventually(() => other.type('getent', 'hosts', 'quay.io'), waiting)
    for (const tag of [1, 2]) await sharesNew(test, `quay.io/shop/db:${tag}`)
    await shell(commandsOf('Block unreachable registries'))
    await sharesNew(test, 'quay.io/shop/db:3')
    test.diagnostic(await shell('kubectl starling status'))
    await shell('kubectl starling install --set config.blockedRegistries=null')
  })

  it('is shared with disable-default-registry-endpoint, with an endpoint or only the embedded mirror', async (test) => {
    for (const node of cluster.machines) {
      await writeK3sKeys(node, cluster.dir)
      await writeK3sHosts(node)
    }
    for (const registry of ['docker.io', 'registry.test']) {
      const hosts = () => other.type('cat', `${certsDir}/${registry}/hosts.toml`)
      await eventually(async () => (await hosts()).includes('127.0.0.1:5002'), waiting)
      // The files name a CA that the pod has not copied. Starling cannot see whether the endpoint refuses a secret, so it awaits the retry.
      const name = `${registry}/shop/api:1`
      const retry = () => elapse(10_000, "the kubelet's back-off").then(() => other.pull(name))
      await startsElsewhere(test, name, await preload(name), () => other.pull(name).catch(retry))
      assert.doesNotMatch(await hosts(), /registry-1\.docker\.io/)
    }
    test.diagnostic(await shell('kubectl starling status'))
  })
})
