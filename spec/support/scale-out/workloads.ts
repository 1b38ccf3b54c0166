// Two DaemonSets and two Deployments that wait for each new node. One of each kind is private.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type KubeCluster, registryName } from '../kube/cluster.ts'
import { sleepingImage } from '../kube/images.ts'
import { buildImage, type PlatformImage } from '../oci-image.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../upstream-registry.ts'

export const privatePort = 5446
const privateHost = `${registryName}:${privatePort}`
export const workloadSelector = 'test=workload'

/** Their layers have 214 MiB in total. */
const definitions = [
  { name: 'logs', kind: 'DaemonSet', isPrivate: false, layersMiB: [22, 8] },
  { name: 'guard', kind: 'DaemonSet', isPrivate: true, layersMiB: [16, 6] },
  { name: 'web', kind: 'Deployment', isPrivate: false, layersMiB: [40, 20, 8] },
  { name: 'api', kind: 'Deployment', isPrivate: true, layersMiB: [56, 28, 10] },
] as const

export interface Workload {
  readonly name: string
  readonly isPrivate: boolean
  readonly reference: string
  readonly image: PlatformImage
}

function manifestOf({ name, kind }: (typeof definitions)[number], image: string, replicas: number): object {
  const labels = { app: name, test: 'workload' }
  // With one pod on each node, a Deployment's last pod is pending until a node joins.
  const apart = [{ topologyKey: 'kubernetes.io/hostname', labelSelector: { matchLabels: labels } }]
  const pod = {
    terminationGracePeriodSeconds: 0,
    imagePullSecrets: [{ name: 'pull' }],
    containers: [{ name: 'app', image }],
    ...(kind === 'Deployment' && {
      affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: apart } },
    }),
  }
  const spec = {
    ...(kind === 'Deployment' && { replicas }),
    selector: { matchLabels: labels },
    template: { metadata: { labels }, spec: pod },
  }
  return { apiVersion: 'apps/v1', kind, metadata: { name }, spec }
}

/**
 * Starts the private registry, and stores the images.
 * @param scale a factor for the size of the layers
 */
export async function prepareWorkloads(cluster: KubeCluster, scale: number) {
  const htpasswdFile = join(cluster.dir, 'htpasswd')
  await writeFile(htpasswdFile, htpasswd)
  const privateRegistry: UpstreamRegistry = await cluster.startRegistry({ port: privatePort, htpasswdFile })
  const base = await sleepingImage('workload', 0)
  const workloads: Workload[] = []
  const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: pullSecret } }) }
  const type = 'kubernetes.io/dockerconfigjson'
  const items: object[] = [{ apiVersion: 'v1', kind: 'Secret', metadata: { name: 'pull' }, type, stringData }]
  for (const definition of definitions) {
    const { name, isPrivate, layersMiB } = definition
    const layers = layersMiB.map(
      (size) => ({ sizeBytes: Math.round(size * scale * 2 ** 20), gzip: 'stored' }) as const,
    )
    const image = await buildImage({ seed: name, base, layers, entrypoint: ['/sleep', 'infinity'] })
    await (isPrivate ? privateRegistry : cluster.registry).store(`shop/${name}`, '1', image)
    const reference = `${isPrivate ? privateHost : registryName}/shop/${name}:1`
    workloads.push({ name, isPrivate, reference, image })
    items.push(manifestOf(definition, reference, cluster.machines.length + 1))
  }
  const manifests = JSON.stringify({ apiVersion: 'v1', kind: 'List', items })
  return {
    workloads,
    privateRegistry,
    create: () => cluster.control.apply(manifests),
    remove: () =>
      cluster.control.kubectl('delete', 'daemonsets,deployments', '--all', '--cascade=foreground'),
  }
}
