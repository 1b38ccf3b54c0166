import assert from 'node:assert/strict'
import { join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { eventually } from '../eventually.ts'
import { projectDir, readPackageFile } from '../project.ts'
import { type KubeCluster, registryName } from './cluster.ts'
import { importImage, pushImage, starlingImage } from './images.ts'
import type { KubeMachine } from './machine.ts'

/** The directory of the Helm chart. */
export const chart = join(projectDir, 'deploy', 'helm', 'starling')
export const inStarling = ['--namespace', 'starling'] as const
/** Selects the Starling node pods, but not job pods. */
export const podsOfNodes = ['pods', ...inStarling, '--selector', 'app.kubernetes.io/name=starling'] as const

const repository = `${registryName}/starling`
export const starlingReference = `${repository}:${readPackageFile().version}`

/** Builds Starling's image, and imports it on every machine or pushes it to the registry. */
export async function provideStarling(
  { dir, machines, registry }: KubeCluster,
  where: 'machines' | 'registry',
): Promise<void> {
  const tag = `starling:${readPackageFile().version}`
  const image = await starlingImage(join(dir, 'package'))
  if (where === 'registry') await pushImage(registry, tag, image)
  else await importImage(machines, starlingReference, image)
}

/** The values that every release in this cluster needs. It has no kube-proxy to route the API server's service address. */
export function clusterValues({ registry }: KubeCluster): string[] {
  const env = [
    { name: 'KUBERNETES_SERVICE_HOST', value: registry.host.split(':')[0] },
    { name: 'KUBERNETES_SERVICE_PORT', value: '6443' },
  ]
  return ['--set', `image.repository=${repository}`, '--set-json', `extraEnv=${JSON.stringify(env)}`]
}

/** Installs the chart or upgrades it, with more arguments for Helm; returns its notes. */
export function installChart(cluster: KubeCluster, ...args: readonly string[]): Promise<string> {
  const words = ['--install', 'starling', chart, ...inStarling, '--create-namespace']
  return cluster.control.helm('upgrade', ...words, ...clusterValues(cluster), ...args)
}

/** Returns the Starling pod of a machine as `pod/NAME`. */
export async function starlingPodOn({ control }: KubeCluster, { name }: KubeMachine): Promise<string> {
  return (
    await control.kubectl('get', ...podsOfNodes, '--field-selector', `spec.nodeName=${name}`, '-o', 'name')
  ).trim()
}

interface Pod {
  readonly status: {
    readonly hostIP?: string
    readonly containerStatuses?: readonly { readonly ready: boolean }[]
  }
}

/** Waits until the pods of all machines are ready and see one another. */
export async function allShare({ control, machines }: KubeCluster): Promise<void> {
  const alive = `starling_members{state="alive"} ${machines.length}\n`
  const seesAll = async ({ status }: Pod) => {
    if (status.containerStatuses?.[0]?.ready !== true) return false
    return (await (await fetch(`http://${status.hostIP}:5003/metrics`)).text()).includes(alive)
  }
  const areReady = async () => {
    const pods = await control.kubectl('get', ...podsOfNodes, '-o', 'json')
    const { items } = JSON.parse(pods) as { readonly items: readonly Pod[] }
    return items.length === machines.length && (await Promise.all(items.map(seesAll))).every(Boolean)
  }
  await eventually(areReady, { timeoutMs: 120_000, intervalMs: 200, what: 'the pods of all machines share' })
}

/** Runs `starling` in the pod of a machine and parses its JSON output, whatever the exit code. */
export async function starlingOn<T>(
  cluster: KubeCluster,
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
      await delay(200)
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
