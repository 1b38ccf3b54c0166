import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import { pinProblem } from '../../lib/adapters/stores/containerd/pins.ts'
import type { StatusView } from '../../lib/base/core/ops-view.ts'
import { newestContainerd, releasePath } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, inStarling, pullOnceAnnounced, starlingOn, starlingPodOn } from '../support/kube/chart.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, sleepingImage } from '../support/kube/images.ts'
import { standardLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { openWorkstation, type Shell } from '../support/kube/workstation.ts'

const waiting = { timeoutMs: 120_000, intervalMs: 500 }
const kubeletFile = '/etc/kubernetes/kubelet.yaml'

const nodeReference = `${registryName}/mirror/node:1`
const programs = await findKubernetes()
// The other clusters run the installed containerd, which may be too old to report pins to the kubelet.
const containerd = 'missing' in programs ? undefined : await newestContainerd()
const skip = 'missing' in programs ? programs.missing : (pinProblem(containerd?.version ?? '') ?? false)

describe("the restart of Starling's pod", { skip }, () => {
  let cluster: KubeCluster
  let shell: Shell
  const kubectl = (...args: readonly string[]) => cluster.control.kubectl(...inStarling, ...args)
  const nodes = () => cluster.machines as [KubeMachine, KubeMachine]
  const imagesOn = async (node: KubeMachine) =>
    (await node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')).split('\n')
  const pausePods = (paused: 'true' | null) => {
    const patch = { spec: { template: { spec: { nodeSelector: { paused } } } } }
    return kubectl('patch', 'daemonset/starling', `--patch=${JSON.stringify(patch)}`)
  }

  before(async () => {
    if ('missing' in programs || containerd === undefined) return
    const start = `keep containerd env PATH='${releasePath(containerd)}' containerd &`
    cluster = await startKubernetes(programs, 2, { ...standardLayout, start })
    shell = await openWorkstation(cluster, programs)
    await cluster.registry.store('mirror/node', '1', await nodeImage())
    await shell(`kubectl starling install --node-image ${nodeReference}`)
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it("keeps its image through the kubelet's garbage collection, and serves a peer's image after a reboot in an outage", async (test) => {
    const [first, second] = nodes()
    const [unused, onPeer] = ['images.test/team/unused:1', 'images.test/team/on-peer:1']
    await importImage([second], unused, await sleepingImage('unused'))
    await importImage([first], onPeer, await sleepingImage('on a peer'))
    // The kubelet collects only images that no container uses.
    await pausePods('true')
    test.after(() => pausePods(null))
    await eventually(async () => (await starlingPodOn(cluster, second)) === '', waiting)
    await kubectl('delete', 'pods', '--selector=app.kubernetes.io/name=starling-keys')
    const containers = () => second.type('ctr', '-n', 'k8s.io', 'containers', 'ls')
    await eventually(async () => !(await containers()).includes(nodeReference), waiting)
    await cluster.registry.stop()
    test.after(() => cluster.registry.start())

    const pressure = [
      '-e',
      's/imagefs.available: 1%/imagefs.available: 99.9%/',
      '-e',
      '$a imageMinimumGCAge: 1ms',
    ]
    await second.type('sed', '-i.before', ...pressure, kubeletFile)
    await second.restart('kubelet')
    // The kubelet turns to evicting pods when it has no more images to remove.
    const lastStep = "grep -E 'Removing image|must evict pod' /var/log/kubelet.log | tail -n 1"
    const hasCollected = async () =>
      !(await imagesOn(second)).includes(unused) &&
      (await second.type('sh', '-c', lastStep)).includes('must evict')
    await eventually(hasCollected, waiting).finally(() =>
      second.type('mv', `${kubeletFile}.before`, kubeletFile),
    )
    assert.ok((await imagesOn(second)).includes(nodeReference))

    await second.halt()
    await second.boot()
    await pausePods(null)
    await allShare(cluster)
    await pullOnceAnnounced(cluster, second, onPeer)
  })

  it('reports deleted ConfigMaps of its program, restarts without them, and is repaired by the installer', async () => {
    const [, second] = nodes()
    const reports = (isMissing: boolean) =>
      eventually(async () => {
        const { problemDetails = [] } = await starlingOn<StatusView>(cluster, second, 'status')
        return problemDetails.some(({ code }) => code === 'PROGRAM_MISSING') === isMissing
      }, waiting)
    await reports(false)
    await kubectl('delete', 'configmaps', '--selector=app.kubernetes.io/name=starling-program')
    await reports(true)
    await second.halt()
    await second.boot()
    await allShare(cluster)
    await reports(true)
    await shell('kubectl starling install')
    await reports(false)
  })

  it('happens by itself after the host has deleted certs.d, as older versions of K3s do', async () => {
    const [first, second] = nodes()
    const certsDir = `${standardLayout.configDir}/certs.d`
    const pod = await starlingPodOn(cluster, second)
    await second.type('rm', '-rf', certsDir)
    await eventually(
      async () => (await second.run('grep', ['-rq', 'starling mirror', certsDir])).code === 0,
      waiting,
    )
    await allShare(cluster)
    assert.equal(await starlingPodOn(cluster, second), pod)
    const onPeer = 'images.test/team/after-deletion:1'
    await importImage([first], onPeer, await sleepingImage('after the deletion'))
    await pullOnceAnnounced(cluster, second, onPeer)
  })

  it('is no longer protected after the uninstallation', async () => {
    const pins = async () =>
      (await Promise.all(nodes().map(imagesOn))).map((names) =>
        names.some((name) => name.startsWith('starling-pod@')),
      )
    assert.deepEqual(await pins(), [true, true])
    await shell('kubectl starling uninstall')
    assert.deepEqual(await pins(), [false, false])
  })
})
