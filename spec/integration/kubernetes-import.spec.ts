import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { StatusView } from '../../lib/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, inStarling, starlingOn, starlingPodOn } from '../support/kube/chart.ts'
import { type KubeCluster, refusePod, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { sleepingImage } from '../support/kube/images.ts'
import { k3sLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { codeBlocks } from '../support/manual.ts'
import { writeDockerArchive } from '../support/oci-files.ts'
import { buildImage } from '../support/oci-image.ts'
import { problemText } from '../support/problems.ts'
import { programFiles } from '../support/program-files.ts'
import { readPackageFile } from '../support/project.ts'

const programs = await findKubernetes()
const image = 'app:dev'
const waiting = { timeoutMs: 60_000, intervalMs: 1000 }

describe("a cluster with the README's settings and no registry", {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let shell: Shell
  /** The two nodes with a pinned copy, and the remaining one. */
  let [first, second, third] = [] as unknown as [KubeMachine, KubeMachine, KubeMachine]

  const plugin = (...args: string[]) => cluster.control.run('kubectl', ['starling', ...args])
  const namesOn = (node: KubeMachine) => node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')
  const buildOf = (pod: string) => cluster.control.kubectl('exec', pod, '--', '/printenv', 'BUILD')
  const run = async (pod: string, on: KubeMachine, imagePullPolicy = 'IfNotPresent') => {
    await runPod(cluster, pod, { image, on, spec: { containers: [{ name: 'app', image, imagePullPolicy }] } })
    return Number(await buildOf(pod))
  }

  /** Runs the README's command, and returns the nodes that it names. */
  async function importBuild(build: number): Promise<KubeMachine[]> {
    const layers = [{ sizeBytes: 0, files: await programFiles('printenv') }, { sizeBytes: 3_000_000 }]
    const base = await sleepingImage('base')
    const spec = {
      seed: `build ${build}`,
      base,
      layers,
      env: [`BUILD=${build}`],
      entrypoint: ['/sleep', 'infinity'],
    }
    await writeDockerArchive(join(cluster.dir, 'app.tar'), image, await buildImage(spec))
    const [command = ''] = /^docker save app:dev .*/m.exec(codeBlocks('README.md', 'sh').join('\n')) ?? []
    const output = await shell(`docker() { cat ../app.tar; }\n${command}`)
    assert.match(output, /docker\.io\/library\/app:dev +sha256:[0-9a-f]{64}/)
    return cluster.machines.filter(({ name }) => output.includes(name))
  }

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 3, k3sLayout)
    await cluster.control.kubectl(
      'taint',
      'nodes',
      '--all',
      'node.cloudprovider.kubernetes.io/uninitialized-',
    )
    shell = await openWorkstation(cluster, programs, `localhost/starling:${readPackageFile().version}`)
    await Promise.all(
      cluster.machines.map((node) => node.importImages(join(cluster.dir, 'bin', 'image.tar'))),
    )
    await shell(codeBlocks('README.md', 'sh', 'Install')[0] ?? '')
    await shell('PATH=$PWD/bin:$PATH')
    await allShare(cluster)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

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

  it('runs the new build on a third node after the first is lost, and repairs the copies', async () => {
    await first.halt()
    // The node controller would do this after 50 seconds.
    const patch = JSON.stringify({ status: { conditions: [{ type: 'Ready', status: 'False' }] } })
    await cluster.control.kubectl(
      'patch',
      ...inStarling,
      await starlingPodOn(cluster, first),
      '--subresource=status',
      '-p',
      patch,
    )
    assert.equal(await run('survivor', third), 2)
    const problem = async () =>
      problemText(await starlingOn<StatusView>(cluster, second, 'status'), 'IMPORT_LAST_COPY')
    await shell(await eventually(async () => /kubectl starling .*/.exec(await problem())?.[0], waiting))
    assert.equal(await problem(), '')
  })

  it('removes the image, and names the node that it could not reach', async () => {
    const { code, stdout } = await plugin('remove', image, '--yes', '--output=json')
    const { images, missed } = JSON.parse(stdout)
    assert.deepEqual([code, images[0].nodes, missed], [1, [second.name, third.name].sort(), [first.name]])
    for (const node of [second, third]) assert.doesNotMatch(await namesOn(node), /library\/app/)
    await refusePod(cluster, 'removed', { image, on: third })
    assert.equal(Number(await buildOf('survivor')), 2)
  })
})
