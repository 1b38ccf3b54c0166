// The outcomes and the bytes of `npm run bench -- new-nodes`, with smaller images.

import assert from 'node:assert/strict'
import { after, before, describe, it } from 'node:test'
import type { ImageView, PeerView } from '../../lib/base/core/ops-view.ts'
import { eventually } from '../support/eventually.ts'
import { pulledSandboxImage, refusePod, runPod } from '../support/kube/cluster.ts'
import { sleepingImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import {
  findScaleOutPrograms,
  nodeImageReference,
  openScaleOutLab,
  podsOn,
  type ScaleOutLab,
  waiting,
} from '../support/scale-out/lab.ts'
import { addNode, type NewNode } from '../support/scale-out/new-node.ts'

const programs = await findScaleOutPrograms()
const zoneLabel = 'topology.kubernetes.io/zone'
/** Starling does not run in this zone, so a test can examine a node before that start. */
const excludedZone = 'excluded'
const affinity = {
  nodeAffinity: {
    requiredDuringSchedulingIgnoredDuringExecution: {
      nodeSelectorTerms: [
        { matchExpressions: [{ key: zoneLabel, operator: 'NotIn', values: [excludedZone] }] },
      ],
    },
  },
}

/** Each layout needs a cluster of its own, and so has its own spec file. */
export function describeNewNodes(layout: 'eks' | 'k3s'): void {
  describe(`new nodes with the layout of ${layout}`, {
    skip: 'missing' in programs && programs.missing,
  }, () => {
    let lab: ScaleOutLab
    let bootConfig: string
    const kubectl = (...args: string[]) => lab.cluster.control.kubectl(...args)
    const imageViews = async (): Promise<ImageView[]> =>
      JSON.parse(await lab.shell('kubectl starling images --output json'))
    const workload = (isPrivate: boolean) =>
      lab.workloads.find((one) => one.isPrivate === isPrivate) ?? assert.fail()

    function assertMostlyFromPeers(node: NewNode): void {
      const [bytes, needed] = [node.registryBytes(), lab.workloadBytes + lab.nodeImageBytes]
      assert.ok(bytes <= 0.05 * needed, `${bytes} of ${needed} bytes came from the registries`)
    }

    async function assertNoPullFailed({ name }: KubeMachine): Promise<void> {
      type Event = { reason: string; type: string; message: string; source: { host?: string } }
      const { items } = await lab.cluster.control.get<{ items: Event[] }>('events')
      const pulls = items.filter(({ source, message }) => source.host === name && /pull/i.test(message))
      assert.ok(pulls.some(({ reason }) => reason === 'Pulled'))
      assert.deepEqual(
        pulls.filter(({ type }) => type !== 'Normal'),
        [],
      )
    }

    /** The boot entry no longer serves anything, so the node must fall back to the registries. */
    async function assertFallback(): Promise<void> {
      await using node = await addNode(lab, { bootConfig })
      await node.workloadsRun()
      assert.ok(node.registryBytes() > 0)
      await assertNoPullFailed(node.machine)
    }

    async function refuseWithoutCredentials(on: KubeMachine): Promise<void> {
      const { reference, image } = workload(true)
      for (const name of [reference, reference.replace(/:1$/, `@${image.root.digest}`)])
        await refusePod(lab.cluster, 'without-credentials', { image: name, on })
      assert.ok(!(await on.type('ctr', '-n', 'k8s.io', 'content', 'ls', '-q')).includes(image.root.digest))
    }

    before(async () => {
      if ('missing' in programs) return
      lab = await openScaleOutLab(programs, { layout, newNodes: 9, scale: 0.1 })
    })
    after(() => lab?.[Symbol.asyncDispose]())

    it("find Starling's own images on two nodes, without a repair", async () => {
      const output = await lab.install(
        `--set bootEntry=true,zoneFromNode=true --set-json 'affinity=${JSON.stringify(affinity)}'`,
      )
      assert.doesNotMatch(output, /^ *kubectl starling repair$/m)
      bootConfig = await lab.shell('kubectl starling boot-config --private-images')
      await lab.deploy()
      await lab.untilProtected()
      assert.deepEqual((await lab.status()).outage?.bootEntry, { notReady: [] })
      const needed = (await imageViews()).filter(({ withoutRegistry }) => withoutRegistry?.neededAtStartup)
      assert.deepEqual(
        needed.map(({ reference, wholeCount }) => [reference, wholeCount]),
        [
          [nodeImageReference, 2],
          [pulledSandboxImage, 2],
        ],
      )
    })

    it('write hosts.toml before kube-proxy runs, and then join in their zone', async () => {
      const proxy = Promise.withResolvers<void>()
      await using node = await addNode(lab, { zone: 'b', startsProxy: () => proxy.promise })
      await node.hasMirror().finally(proxy.resolve)
      await node.starlingRuns()
      await eventually(async () => {
        const peers: PeerView[] = JSON.parse(await lab.shell('kubectl starling peers --output json'))
        return peers.find(({ name }) => name === node.machine.name)?.zone === 'b'
      }, waiting)
    })

    for (const state of ['slow', 'unlimited'] as const)
      it(`take 95 % of their bytes from peers if the registries are ${state}`, async (test) => {
        await lab.setRegistries(state)
        await using node = await addNode(lab, { bootConfig })
        await node.workloadsRun()
        await node.starlingRuns()
        test.diagnostic(`${node.registryBytes()} bytes from the registries`)
        assertMostlyFromPeers(node)
        await assertNoPullFailed(node.machine)
      })

    it('start Starling and all pods in an outage, also the private ones', async (test) => {
      await lab.setRegistries('outage')
      test.after(() => lab.setRegistries('unlimited'))
      await using node = await addNode(lab, { bootConfig })
      test.diagnostic(`all pods ran after ${await node.workloadsRun()} ms`)
    })

    it('refuse a pod without credentials before and after their Starling starts, and protect a new private image', async () => {
      await using node = await addNode(lab, { bootConfig, zone: excludedZone, taints: ['reserved'] })
      const on = node.machine
      await runPod(lab.cluster, 'public', { image: workload(false).reference, on })
      assert.equal(node.registryBytes(), 0)
      await refuseWithoutCredentials(on)
      await lab.privateRegistry.store('shop/first', '1', await sleepingImage('first', 1_000_000))
      const first = workload(true).reference.replace(/\w+:1$/, 'first:1')
      await runPod(lab.cluster, 'first', { image: first, on, spec: { imagePullSecrets: [{ name: 'pull' }] } })
      assert.deepEqual(await podsOn(lab.cluster, on.name, 'app.kubernetes.io/name=starling'), [])

      await kubectl('label', 'node', on.name, '--overwrite', `${zoneLabel}=a`)
      await node.starlingRuns()
      await refuseWithoutCredentials(on)
      const outlook = async () =>
        (await imageViews()).find(({ reference }) => reference === first)?.withoutRegistry
      await eventually(async () => (await outlook())?.pullable, { ...waiting, intervalMs: 2000 })
    })

    it('fail no pull with a revoked key', async () => {
      await lab.shell('kubectl starling boot-config --revoke')
      const mounted = '/var/lib/kubelet/pods/*/volumes/kubernetes.io~secret/boot/clients.crt'
      for (const old of lab.oldNodes)
        await eventually(async () => (await old.type('sh', '-c', `cat ${mounted}`)).trim() === '', waiting)
      await assertFallback()
      assert.match(JSON.stringify(await lab.status()), /BOOT_KEY_REJECTED/)
      bootConfig = await lab.shell('kubectl starling boot-config --private-images')
    })

    for (const command of ['pause', 'uninstall'])
      it(`fail no pull after ${command}`, async () => {
        await lab.shell(`kubectl starling ${command} --yes`)
        await assertFallback()
      })
  })
}
