import assert from 'node:assert/strict'
import { dirname, join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { keptNamespace } from '../../lib/base/core/kept-image.ts'
import type { ImageView, StatusView } from '../../lib/base/core/ops-view.ts'
import { newestContainerd, releasePath } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, starlingOn } from '../support/kube/chart.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { nodeImage, pushImage, sleepingImage } from '../support/kube/images.ts'
import { standardLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { releasedBin, skipWithoutReleased } from '../support/released.ts'

const waiting = { timeoutMs: 240_000, intervalMs: 2000 }
const { root } = standardLayout
const nameOf = (target: string) => `${registryName}/team/${target}:1`
const used = ['idle', 'running', 'secret']
const programs = await findKubernetes()
const skip = 'missing' in programs ? programs.missing : skipWithoutReleased()

describe('kept images of the last release on disks between 80 and 85 %', { skip }, () => {
  let cluster: KubeCluster
  let shell: Shell
  let secretDigest = ''
  const install = `install --node-image ${registryName}/mirror/node:1 --set 'private={${registryName}/team/secret}'`
  const kubectl = (...args: readonly string[]) => cluster.control.kubectl(...args)
  const nodes = () => cluster.machines as [KubeMachine, KubeMachine]
  const list = (node: KubeMachine, namespace: string, kind = 'images') =>
    node.type('ctr', '-n', namespace, kind, 'ls', '-q')

  async function run(name: string, { name: nodeName }: KubeMachine): Promise<void> {
    const spec = {
      nodeName,
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      containers: [{ name, image: nameOf(name) }],
    }
    await cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec }))
    await kubectl('wait', `pod/${name}`, '--for=condition=Ready', '--timeout=100s')
  }

  async function fill(node: KubeMachine, percent: number): Promise<void> {
    const output = await node.type('df', '--output=size,avail', '-B1', root)
    const [size = 0, free = 0] = output.match(/\d{4,}/g)?.map(Number) ?? []
    await node.type(
      'fallocate',
      '--length',
      String(Math.floor(free - size * (1 - percent / 100))),
      `${root}/${Date.now()}`,
    )
  }

  const untilKept = (copies: number) =>
    eventually(async () => {
      const images = await starlingOn<ImageView[]>(cluster, nodes()[0], 'images')
      const kept = images
        .filter((one) => (one.kept?.by.length ?? 0) >= copies)
        .map(({ reference }) => reference)
      assert.deepEqual(
        used.filter((name) => !kept.includes(nameOf(name))),
        [],
      )
      return true
    }, waiting)

  async function assertNoHarm(): Promise<void> {
    await allShare(cluster)
    await untilKept(1)
    for (const node of nodes())
      assert.deepEqual((await starlingOn<StatusView>(cluster, node, 'status')).keep?.lost, [])
    assert.equal(await kubectl('get', 'events', '-A', '--field-selector=reason=Evicted', '--output=name'), '')
  }

  before(async () => {
    if ('missing' in programs) return
    // Unlike a tmpfs, this disk outlasts a reboot. The kubelet collects images from 80 %, and evicts pods at its default of 85 %.
    const start = `mkdir -p ${root}; [ -e ${root}.img ] || mkfs.ext4 -q -m 0 ${root}.img 1G >&2; mount -o loop ${root}.img ${root}
      sed -i -e 's/imagefs.available: 1%/imagefs.available: 15%/' -e '/^image\\(GC\\|Minimum\\)/d' /etc/kubernetes/kubelet.yaml
      printf 'imageGCHighThresholdPercent: 80\\nimageGCLowThresholdPercent: 70\\nimageMinimumGCAge: 1ms\\n' >>/etc/kubernetes/kubelet.yaml
      keep containerd env PATH='${releasePath(await newestContainerd())}' containerd &`
    cluster = await startKubernetes(programs, 2, { ...standardLayout, start })
    for (const node of nodes())
      await node.type('cp', join(cluster.dir, 'ca.crt'), '/etc/ssl/certs/ca-certificates.crt')
    shell = await openWorkstation(cluster, programs)
    await cluster.registry.store('mirror/node', '1', await nodeImage())
    for (const name of ['later', ...used]) {
      const image = await sleepingImage(name, 2e6)
      await pushImage(cluster.registry, `team/${name}:1`, image)
      if (name === 'secret') secretDigest = image.root.digest
    }
    await shell(`${join(dirname(await releasedBin()), 'kubectl-starling')} ${install}`)
    await Promise.all(used.map((name) => run(name, nodes()[0])))
    await untilKept(2)
    await kubectl('delete', 'pod', 'idle', 'secret')
    for (const node of nodes()) await fill(node, 80.2)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it('outlast the upgrade, and the private one stays hidden from its keeper', async () => {
    await shell(`kubectl starling ${install}`)
    await untilKept(2)
    assert.ok(!(await list(nodes()[1], keptNamespace, 'content')).includes(secretDigest))
    await assertNoHarm()
  })

  it('outlast a pull and a restart of every Starling', async () => {
    for (const node of nodes()) await fill(node, 83.5)
    await run('later', nodes()[1])
    await kubectl('delete', 'pods', '-n', 'starling', '--all')
    await assertNoHarm()
  })

  it("outlast a reboot and the kubelet's garbage collection", async () => {
    const [first] = nodes()
    await first.halt()
    await first.boot()
    // The kubelet collects every five minutes.
    await eventually(async () => !(await list(first, 'k8s.io')).includes(nameOf('idle')), {
      ...waiting,
      timeoutMs: 420_000,
    })
    await assertNoHarm()
  })

  it('start without a download from the registry, and go with remove --all-builds', async () => {
    cluster.registry.forget()
    for (const name of ['idle', 'secret']) await run(name, nodes()[0])
    assert.deepEqual(
      cluster.registry.requests().filter(({ path, bytes }) => path.includes('/blobs/') && bytes > 1),
      [],
    )
    await shell(`kubectl starling remove --all-builds ${nameOf('idle')} ${registryName}/team/secret`)
    for (const node of nodes()) assert.doesNotMatch(await list(node, keptNamespace), /team\/(idle|secret)/)
  })
})
