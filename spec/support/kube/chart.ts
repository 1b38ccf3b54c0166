import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { WhereView } from '../../../lib/base/core/ops-view.ts'
import { hasLiveHolder } from '../cluster/views.ts'
import { elapse } from '../elapse.ts'
import { eventually } from '../eventually.ts'
import { writeOciArchive } from '../oci-files.ts'
import { projectDir, readPackageFile } from '../project.ts'
import { type RunningCluster, registryName } from './cluster.ts'
import type { ControlPlane, Pod } from './control-plane.ts'
import { starlingImage } from './images.ts'
import type { KubeMachine } from './machine.ts'

/** The directory of the Helm chart. */
export const chart = join(projectDir, 'deploy', 'helm', 'starling')
export const inStarling = ['--namespace', 'starling'] as const

const repository = `${registryName}/starling`
export const starlingReference = `${repository}:${readPackageFile().version}`

/** Imports Starling's image on every machine. The image is built once per cluster. */
export async function provideStarling({ dir, machines }: RunningCluster): Promise<void> {
  const archive = join(dir, 'starling.tar')
  if (!existsSync(archive))
    await writeOciArchive(archive, [{ name: starlingReference, image: await starlingImage() }])
  await Promise.all(machines.map((machine) => machine.importImages(archive)))
}

/** The values that every release in this cluster needs. */
export function clusterValues(cluster: RunningCluster): string[] {
  return ['--set', `image.repository=${repository}`, ...apiServerValues(cluster)]
}

/** This cluster has no kube-proxy to route the API server's service address. */
export function apiServerValues({ registry }: RunningCluster): string[] {
  const env = [
    { name: 'KUBERNETES_SERVICE_HOST', value: registry.host.split(':')[0] },
    { name: 'KUBERNETES_SERVICE_PORT', value: '6443' },
  ]
  return ['--set-json', `extraEnv=${JSON.stringify(env)}`]
}

/** Installs the chart or upgrades it, with more arguments for Helm; returns its notes. */
export function installChart(cluster: RunningCluster, ...args: readonly string[]): Promise<string> {
  const words = ['--install', 'starling', chart, ...inStarling, '--create-namespace']
  return cluster.control.helm('upgrade', ...words, ...clusterValues(cluster), ...args)
}

/** Lists the Starling node pods, but not job pods. */
async function nodePods({ get }: ControlPlane, fieldSelector = ''): Promise<readonly Pod[]> {
  const query = new URLSearchParams({ labelSelector: 'app.kubernetes.io/name=starling', fieldSelector })
  return (await get<{ readonly items: readonly Pod[] }>(`namespaces/starling/pods?${query}`)).items
}

/** Returns the Starling pod of a machine as `pod/NAME`. */
export async function starlingPodOn({ control }: RunningCluster, { name }: KubeMachine): Promise<string> {
  const pods = await nodePods(control, `spec.nodeName=${name}`)
  return pods.map(({ metadata }) => `pod/${metadata.name}`).join('\n')
}

/** Waits until the pods of all machines are ready and see one another. */
export async function allShare({ control, machines }: RunningCluster): Promise<void> {
  const alive = `starling_members{state="alive"} ${machines.length}\n`
  const seesAll = async ({ status }: Pod) => {
    if (status.containerStatuses?.[0]?.ready !== true) return false
    return (await (await fetch(`http://${status.hostIP}:5003/metrics`)).text()).includes(alive)
  }
  const areReady = async () => {
    const items = await nodePods(control)
    return items.length === machines.length && (await Promise.all(items.map(seesAll))).every(Boolean)
  }
  await eventually(areReady, { timeoutMs: 120_000, intervalMs: 200, what: 'the pods of all machines share' })
}

/** Runs `starling` in the pod of a machine and parses its JSON output, whatever the exit code. */
export async function starlingOn<T>(
  cluster: RunningCluster,
  node: KubeMachine,
  ...command: readonly string[]
): Promise<T> {
  const words = [
    'exec',
    ...inStarling,
    await starlingPodOn(cluster, node),
    '--',
    'starling',
    ...command,
    '--output',
    'json',
  ]
  return JSON.parse((await cluster.control.run('kubectl', words)).stdout)
}

/** Pulls an image repeatedly through CRI while `act` runs. Every pull must succeed. */
export async function whilePulling(
  node: KubeMachine,
  image: string,
  act: () => Promise<void>,
): Promise<void> {
  let pulls = 0
  let isDone = false
  const pulling = (async () => {
    for (; !isDone; pulls += 1) {
      const id = await node.pull(image)
      const names = `$(ctr -n k8s.io images ls -q | grep -e ${image.replace(/:[^:]*$/, '')} -e ${id})`
      await node.type('sh', '-c', `ctr -n k8s.io images rm --sync ${names}`)
      await elapse(200, 'the pace of pulls')
    }
  })()
  try {
    await Promise.race([act(), pulling])
  } finally {
    isDone = true
    await pulling
  }
  assert.ok(pulls > 3, `only ${pulls} pulls`)
}

/** Waits until the node is ready and knows a holder of the image, and pulls it. The first pull must succeed. */
export async function pullOnceAnnounced(
  cluster: RunningCluster,
  node: KubeMachine,
  image: string,
): Promise<void> {
  const isAnnounced = async () => hasLiveHolder(await starlingOn<WhereView>(cluster, node, 'where', image))
  await eventually(isAnnounced, { timeoutMs: 60_000, intervalMs: 200, what: `the announcement of ${image}` })
  // A node learns of images before it has written hosts.toml. The pod's status would show readiness seconds later.
  const isReady = async () => (await fetch(`http://${node.address}:5003/readyz`)).ok
  await eventually(isReady, { timeoutMs: 60_000, what: `the readiness of ${node.name}` })
  await node.pull(image)
}
