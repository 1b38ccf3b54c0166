import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import { newestContainerd } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, registryName, runPod, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { eksLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'

const programs = await findKubernetes()
const layout = eksLayout(2)
const install = 'kubectl starling install --yes'

/** A Node without a kubelet. */
function bottlerocket(name: string, labels = {}): string {
  return JSON.stringify({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name, labels: { 'kubernetes.io/os': 'linux', ...labels } },
    status: {
      conditions: [{ type: 'Ready', status: 'True' }],
      nodeInfo: { osImage: 'Bottlerocket OS 1.51.0' },
    },
  })
}

describe('nodes that cannot use the mirror as it is installed', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  let cluster: KubeCluster
  let shell: Shell
  const nodes = () => cluster.machines as [KubeMachine, KubeMachine]

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 2, { binDir: (await newestContainerd()).binDir, ...layout })
    await importImage(cluster.machines, nodeReference, await nodeImage())
    for (const node of nodes())
      await node.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
    shell = await openWorkstation(cluster, programs)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('stop the installation with the cause of each, if no other is left', async (test) => {
    const [first, second] = nodes()
    // The pod has no capabilities, so another owner denies it the socket as SELinux would.
    await first.type('chown', '1:1', layout.socket)
    test.after(() => first.type('chown', '0:0', layout.socket))
    // Containerd does not load this change, and the old time hides that.
    const script = `cd /etc/containerd; cp -p config.toml before
      sed -i 's/^ *discard_unpacked_layers.*/&\\nsnapshotter = "soci"/' config.toml; touch -r before config.toml
      mkdir /etc/soci-snapshotter-grpc
      printf '[pull_modes.parallel_pull_unpack]\\nenable = true\\n' >/etc/soci-snapshotter-grpc/config.toml`
    await second.type('sh', '-ec', script)
    test.after(() => second.type('mv', '/etc/containerd/before', '/etc/containerd/config.toml'))
    const output = await failingOutput(shell, install)
    test.diagnostic(output)
    assert.match(output, /^starling: node-1: permission denied.*seLinuxOptions/m)
    assert.match(output, /^starling: node-2: .*FastImagePull.*\[PLATFORM_UNSUPPORTED\]$/m)
    assert.doesNotMatch(output, /lazyPulls|containerd\.socket/)
  })

  it('are skipped, although they are the majority', async (test) => {
    const others = ['rocket-1', 'rocket-2', 'rocket-3']
    for (const name of others) await cluster.control.apply(bottlerocket(name))
    await cluster.control.apply(bottlerocket('auto', { 'eks.amazonaws.com/compute-type': 'auto' }))
    test.after(() => cluster.control.kubectl('delete', 'nodes', 'auto', ...others))
    const output = await shell(`${install} 2>&1`)
    test.diagnostic(output)
    assert.match(output, /^nodes: +node-1, node-2$/m)
    assert.equal(output.match(/\[PLATFORM_UNSUPPORTED\]/g)?.length, 2)
    const counts = '-o=jsonpath={..desiredNumberScheduled} {..numberReady}'
    assert.equal(await cluster.control.kubectl('-n', 'starling', 'get', 'daemonset/starling', counts), '2 2')
    await shell('kubectl starling uninstall --yes')
  })

  it('share a public image in an outage after the printed manual steps', async (test) => {
    const entry = `mirrors.${registryName.replaceAll('.', '\\.')}`
    const manual = `${install} --set containerd.manageHosts=false,ports.plain=5004 --set-json '${entry}={}'`
    const plan = await shell(`${manual} --dry-run 2>&1`)
    test.diagnostic(plan)
    const hosts = /\[host\..*\n.*/.exec(plan.replaceAll(/^# /gm, ''))?.[0] ?? assert.fail(plan)
    test.diagnostic(
      await shell(`${manual.replace(/--set-json.*/, '')} ${/--set 'mirrors.*/.exec(plan)?.[0]} 2>&1`),
    )
    const dir = `/etc/containerd/certs.d/${registryName}`
    for (const node of nodes())
      await node.type('sh', '-c', `mkdir -p ${dir}; echo "$0" >${dir}/hosts.toml`, hosts)
    const image = `${registryName}/team/app:1`
    await cluster.registry.store('team/app', '1', await sleepingImage('manual', 200_000))
    await runPod(cluster, 'first', { image, on: nodes()[0] })
    const isReady = async () => {
      const images: ImageView[] = JSON.parse(await shell('kubectl starling images -o json'))
      return images.some((one) => one.reference === image && one.withoutRegistry?.reason === 'public')
    }
    await eventually(isReady, { timeoutMs: 90_000, intervalMs: 2000 })
    await cluster.registry.stop()
    await runPod(cluster, 'second', { image, on: nodes()[1] })
  })
})
