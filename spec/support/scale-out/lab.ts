// An autoscaler's cluster with real kubelets and kube-proxies: two nodes run the workloads, and further nodes come and go.

import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { ClusterHealthView } from '../../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../../lib/base/core/outage-readiness.ts'
import { newestContainerd } from '../containerd-release.ts'
import { eventually } from '../eventually.ts'
import { type KubeCluster, registryName, startKubernetes } from '../kube/cluster.ts'
import type { Pod } from '../kube/control-plane.ts'
import { nodeImageOfSize } from '../kube/images.ts'
import { addDnsService, addServiceRoute, startKubeProxy } from '../kube/kube-proxy.ts'
import { eksLayout, k3sLayout, type Layout } from '../kube/layouts.ts'
import type { KubeMachine } from '../kube/machine.ts'
import { findKubernetes, type KubePrograms } from '../kube/programs.ts'
import { openWorkstation } from '../kube/workstation.ts'
import type { PlatformImage } from '../oci-image.ts'
import { skipWithout } from '../requirements.ts'
import { prepareWorkloads, privatePort, workloadSelector } from './workloads.ts'

export const layouts = { eks: eksLayout(3), k3s: k3sLayout } as const
export type LayoutName = keyof typeof layouts

/** `slow` is a link of 100 Mbit/s, which both registries share. */
export type RegistryState = 'slow' | 'unlimited' | 'outage'

export const nodeImageReference = `${registryName}/library/node:1`
const officialNodeImageBytes = 77 * 2 ** 20
export const waiting = { timeoutMs: 240_000, intervalMs: 500 }

export interface ScaleOutOptions {
  readonly layout: LayoutName
  /** The number of nodes that will be added. */
  readonly newNodes: number
  /** A factor for the size of the images. The Node.js image cannot become smaller than its programs. */
  readonly scale: number
}

/** Finds or downloads the programs, or returns the reason to skip the lab. */
export async function findScaleOutPrograms(): Promise<KubePrograms | { readonly missing: string }> {
  const missing = skipWithout('iptables')
  return missing === false ? findKubernetes() : { missing }
}

/** Gives a machine what its cloud would: the route for Services, and the registries' CA. */
export async function provision(cluster: KubeCluster, machine: KubeMachine): Promise<void> {
  await addServiceRoute(machine)
  await machine.type('cp', join(cluster.dir, 'ca.crt'), '/etc/ssl/certs/ca-certificates.crt')
}

/** Does the work of a cloud controller, if the layout has one. Fails until the Node exists. */
export async function initializeNode(cluster: KubeCluster, layout: Layout, name: string): Promise<void> {
  if (layout.cloudProvider === undefined) return
  await cluster.control.kubectl('taint', 'node', name, 'node.cloudprovider.kubernetes.io/uninitialized-')
}

export async function podsOn({ control }: KubeCluster, node: string, labelSelector = '') {
  const query = new URLSearchParams({ labelSelector, fieldSelector: `spec.nodeName=${node}` })
  return (await control.get<{ readonly items: readonly Pod[] }>(`pods?${query}`)).items
}

export async function runningWorkloads(cluster: KubeCluster, node: string): Promise<number> {
  const pods = await podsOn(cluster, node, workloadSelector)
  return pods.filter(({ status }) => status.phase === 'Running').length
}

function blobBytesOf(images: readonly PlatformImage[]): number {
  const blobs = images.flatMap(({ config, layers }) => [config, ...layers])
  const sizes = new Map(blobs.map(({ digest, size }) => [digest, size]))
  return sizes.values().reduce((sum, size) => sum + size, 0)
}

/** Starts the cluster without Starling and without workloads. */
export async function openScaleOutLab(programs: KubePrograms, options: ScaleOutOptions) {
  await using undo = new AsyncDisposableStack()
  const layout = { binDir: (await newestContainerd()).binDir, ...layouts[options.layout] }
  const [cluster, nodeImage] = await Promise.all([
    startKubernetes(programs, 2, layout, { spareMachines: options.newNodes, pullsSandbox: true }).then(
      (started) => undo.use(started),
    ),
    nodeImageOfSize(officialNodeImageBytes * options.scale),
  ])
  const oldNodes = [...cluster.machines]
  await addDnsService(cluster)
  for (const machine of oldNodes) {
    await provision(cluster, machine)
    await initializeNode(cluster, layout, machine.name)
    await startKubeProxy(programs['kube-proxy'], cluster, machine)
  }
  await cluster.registry.store('library/node', '1', nodeImage)
  const { workloads, privateRegistry, ...deployment } = await prepareWorkloads(cluster, options.scale)
  const registries = [cluster.registry, privateRegistry]
  const shell = await openWorkstation(cluster, programs, [])
  const status = async (): Promise<ClusterHealthView & { readonly outage?: OutageReadiness }> =>
    JSON.parse(await shell('kubectl starling status --output json 2>/dev/null || true'))
  const owned = undo.move()

  return {
    cluster,
    layout,
    programs,
    oldNodes,
    workloads,
    /** The size of the blobs that a new node needs for the workloads, without the Node.js image. */
    workloadBytes: blobBytesOf(workloads.map(({ image }) => image)),
    nodeImageBytes: blobBytesOf([nodeImage]),
    registries,
    privateRegistry,
    shell,
    status,
    /** Runs the workloads on the old nodes. */
    async deploy(): Promise<void> {
      await deployment.create()
      for (const { name } of oldNodes)
        await eventually(async () => (await runningWorkloads(cluster, name)) === workloads.length, waiting)
    },
    /** Deletes the workloads and their images, so that a later `deploy` pulls them beside Starling. */
    async undeploy(): Promise<void> {
      await deployment.remove()
      for (const machine of oldNodes) {
        const images = 'ctr -n k8s.io images'
        const ids = workloads.map(({ image }) => image.config.digest).join(' ')
        await machine.type('sh', '-c', `${images} rm --sync ${ids} $(${images} ls -q | grep /shop/)`)
      }
    },
    /** Returns the installer's output. */
    install: (flags = '') =>
      shell(`kubectl starling install --yes --node-image ${nodeImageReference} ${flags} 2>&1`),
    /** Waits until `status` promises that a new node gets every image from peers. */
    async untilProtected(): Promise<void> {
      await eventually(
        async () => {
          const { outage } = await status()
          assert.partialDeepStrictEqual(outage, { ready: workloads.length, inUse: workloads.length })
          assert.deepEqual(outage?.bootEntry?.notReady ?? [], [])
          const images: ImageView[] = JSON.parse(await shell('kubectl starling images --output json'))
          assert.ok(
            images.every(({ kept }) => kept?.by.length === 2),
            'the old nodes have finished their copies',
          )
          return true
        },
        { ...waiting, intervalMs: 2000 },
      )
    },
    async setRegistries(state: RegistryState): Promise<void> {
      await cluster.network.setHostRate([443, privatePort], state === 'slow' ? '100mbit' : undefined)
      for (const registry of registries) await (state === 'outage' ? registry.stop() : registry.start())
    },
    [Symbol.asyncDispose]: () => owned.disposeAsync(),
  }
}

export type ScaleOutLab = Awaited<ReturnType<typeof openScaleOutLab>>
