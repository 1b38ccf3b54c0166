import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ListedImport } from '../../lib/images/import/cluster/client.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, inStarling, starlingPodOn } from '../support/kube/chart.ts'
import {
  type KubeCluster,
  refusePod,
  registryName,
  runPod,
  startKubernetes,
} from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, pushImage, sleepingImage } from '../support/kube/images.ts'
import { rke2Layout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { writeDockerArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { programFiles } from '../support/program-files.ts'

const programs = await findKubernetes()
const image = 'app:dev'
const fixed = `${registryName}/team/fixed:1`
const waiting = { timeoutMs: 120_000, intervalMs: 1000 }

describe('imports on a cluster with real kubelets', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let shell: Shell
  /** The two nodes with a pinned copy, and the remaining one. */
  let [first, second, third] = [] as unknown as [KubeMachine, KubeMachine, KubeMachine]

  const plugin = (...args: string[]) => cluster.control.run('kubectl', ['starling', ...args])
  const namesOn = (node: KubeMachine) => node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')
  const buildOf = (pod: string) => cluster.control.kubectl('exec', pod, '--', '/printenv', 'BUILD')
  const run = async (pod: string, on: KubeMachine, imagePullPolicy = 'IfNotPresent', name = image) => {
    await runPod(cluster, pod, {
      image: name,
      on,
      spec: { containers: [{ name: 'app', image: name, imagePullPolicy }] },
    })
    return Number(await buildOf(pod))
  }

  async function halt(node: KubeMachine): Promise<void> {
    await node.halt()
    // The node controller would do this after 50 seconds.
    const patch = JSON.stringify({ status: { conditions: [{ type: 'Ready', status: 'False' }] } })
    await cluster.control.kubectl(
      'patch',
      ...inStarling,
      await starlingPodOn(cluster, node),
      '--subresource=status',
      '-p',
      patch,
    )
  }

  async function numbered(build: number) {
    const layers = [{ sizeBytes: 0, files: await programFiles('printenv') }, { sizeBytes: 3_000_000 }]
    const base = await sleepingImage('base')
    const spec = {
      seed: `build ${build}`,
      base,
      layers,
      env: [`BUILD=${build}`],
      entrypoint: ['/sleep', 'infinity'],
    }
    return buildImage(spec)
  }

  /** Runs the README's command, and returns the nodes that it names. */
  async function importBuild(build: number): Promise<KubeMachine[]> {
    await writeDockerArchive(join(cluster.dir, 'app.tar'), image, await numbered(build))
    const [command = ''] = /^docker save app:dev .*/m.exec(codeBlocks('README.md', 'sh').join('\n')) ?? []
    const output = await shell(`docker() { cat ../app.tar; }\n${command}`)
    assert.match(output, /docker\.io\/library\/app:dev +sha256:[0-9a-f]{64}/)
    return cluster.machines.filter(({ name }) => output.includes(name))
  }

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 3, rke2Layout)
    await cluster.control.kubectl(
      'taint',
      'nodes',
      '--all',
      'node.cloudprovider.kubernetes.io/uninitialized-',
    )
    shell = await openWorkstation(cluster, programs)
    await importImage(cluster.machines, nodeReference, await nodeImage())
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('installs on RKE2 with another data directory', async () => {
    assert.match(await shell('kubectl starling install'), /rke2 \(\/var\/lib\/data\/rke2\)/)
    await allShare(cluster)
  })

  it('imports a build, and runs it on another node', async () => {
    const holders = await importBuild(1)
    assert.equal(holders.length, 2)
    ;[first, second, third] = [...new Set([...holders, ...cluster.machines])] as [
      KubeMachine,
      KubeMachine,
      KubeMachine,
    ]
    assert.equal(await run('old', third), 1)
  })

  it('names the pinned import that an uninstallation would keep', async () => {
    assert.match(await shell('kubectl starling uninstall --dry-run 2>&1'), /library\/app:dev/)
  })

  it('replaces the build for new pods, while the running pod continues', async () => {
    assert.deepEqual(await importBuild(2), [first, second])
    assert.deepEqual(await Promise.all([run('present', first), run('always', second, 'Always')]), [2, 2])
    assert.equal(Number(await buildOf('old')), 1)
  })

  it("puts an image with a name like Starling's own on every node", async () => {
    const next = 'localhost/starling:next'
    await writeDockerArchive(join(cluster.dir, 'next.tar'), next, await sleepingImage('next'))
    await shell('kubectl starling import ../next.tar --copies all')
    await Promise.all(cluster.machines.map((on) => runPod(cluster, `next-${on.name}`, { image: next, on })))
    for (const node of cluster.machines) assert.doesNotMatch(await namesOn(node), /staged/)
  })

  it("runs the plugin with a pod's service account instead of a kubeconfig", async () => {
    const { kubectl } = cluster.control
    await kubectl('create', 'serviceaccount', 'ci', ...inStarling)
    await kubectl(
      'create',
      'rolebinding',
      'ci',
      '--clusterrole=cluster-admin',
      '--serviceaccount=starling:ci',
      ...inStarling,
    )
    await writeFile(join(cluster.dir, 'token'), await kubectl('create', 'token', 'ci', ...inStarling), {
      mode: 0o600,
    })
    const account = '/var/run/secrets/kubernetes.io/serviceaccount'
    const output = await shell(`unshare --mount sh -ec 'mount -t tmpfs none /var/run; mkdir -p ${account}
      cp ../token ${account}; cp ../control/certs/apiserver.crt ${account}/ca.crt; unset KUBECONFIG
      export KUBERNETES_SERVICE_HOST=${cluster.registry.host.split(':')[0]} KUBERNETES_SERVICE_PORT=6443
      kubectl starling peers -nstarling --output json'`)
    assert.equal(JSON.parse(output).length, 3)
  })

  it("serves latest and a fix of the registry's tag, and leaves every node its sandbox image", async () => {
    const sandbox = 'images.test/sandbox:1'
    const latest = 'docker.io/library/web:latest'
    await pushImage(cluster.registry, 'team/fixed:1', await numbered(10))
    await importImage([third], latest, await numbered(20))
    assert.equal(await run('rebooted', first, 'Always', fixed), 10)
    await writeDockerArchive(join(cluster.dir, 'fix.tar'), fixed, await numbered(11))
    await writeDockerArchive(join(cluster.dir, 'web.tar'), latest, await numbered(21))
    await writeDockerArchive(join(cluster.dir, 'pause.tar'), sandbox, await sleepingImage('sandbox'))
    await shell('kubectl starling import ../fix.tar ../web.tar ../pause.tar')
    for (const node of cluster.machines) assert.ok((await namesOn(node)).split('\n').includes(sandbox))
    assert.equal(await run('web', third, 'Never', latest), 21)
    assert.deepEqual(
      await Promise.all(cluster.machines.map((on) => run(`web-${on.name}`, on, 'Always', latest))),
      [21, 21, 21],
    )
  })

  it('leaves the pinned sandbox image when its import is removed, and restores a deleted ConfigMap', async () => {
    const sandbox = 'images.test/sandbox:1'
    for (const node of cluster.machines)
      await node.type('ctr', '-n', 'k8s.io', 'images', 'label', sandbox, 'io.cri-containerd.pinned=pinned')
    await shell(`kubectl starling remove ${sandbox} --yes`)
    for (const node of cluster.machines) assert.ok((await namesOn(node)).split('\n').includes(sandbox))

    const configMap = ['configmap', 'starling-imports', ...inStarling]
    const entries = () => cluster.control.kubectl('get', ...configMap, '--output=jsonpath={.data}')
    const before = await entries()
    await cluster.control.kubectl('delete', ...configMap)
    await shell('kubectl starling import --repair')
    assert.equal(await entries(), before)
  })

  it('keeps every import when a node reboots, and applies the one that it missed', async () => {
    await halt(first)
    assert.equal(await run('survivor', third), 2)
    await importBuild(3)
    await first.boot()
    // Before Starling runs, the registry serves its own build.
    await eventually(() => first.pull(fixed), waiting)
    await allShare(cluster)
    const { imports } = JSON.parse(await shell('kubectl starling imports --output json'))
    const hasAll = async () => {
      const lines = (await first.type('ctr', '-n', 'k8s.io', 'images', 'ls'))
        .split('\n')
        .map((line) => line.split(/ +/))
      return lines.every(([tag, , target]) =>
        imports.every(({ name, digest }: ListedImport) => name !== tag || digest === target),
      )
    }
    await eventually(hasAll, waiting)
    const builds = cluster.machines.flatMap((on) => [
      run(`app-${on.name}`, on, 'Always'),
      run(`fix-${on.name}`, on, 'Always', fixed),
    ])
    assert.deepEqual(await Promise.all(builds), [3, 11, 3, 11, 3, 11])
  })

  it('reports an import whose holder is deleted, and removes images without that node', async () => {
    await writeDockerArchive(join(cluster.dir, 'lost.tar'), 'lost:1', await numbered(30))
    await shell(`kubectl starling import ../lost.tar --copies 1 --node ${first.name}`)
    await halt(first)
    const { code, stdout } = await plugin('remove', image, '--yes', '--output=json')
    const { images, missed } = JSON.parse(stdout)
    assert.deepEqual([code, images[0].nodes, missed], [1, [second.name, third.name].sort(), [first.name]])
    for (const node of [second, third]) assert.doesNotMatch(await namesOn(node), /library\/app/)
    await refusePod(cluster, 'removed', { image, on: third })
    assert.equal(Number(await buildOf('survivor')), 2)

    await cluster.control.kubectl('delete', 'node', first.name)
    await eventually(async () => {
      const status = await plugin('status', '--output=json')
      return status.code === 1 && status.stdout.includes('IMPORT_UNAVAILABLE')
    }, waiting)
  })
})
