import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { workloadKinds } from '../../../lib/base/core/pods.ts'
import { newestContainerd, releasePath } from '../../support/containerd-release.ts'
import { eventually } from '../../support/eventually.ts'
import { allShare, inStarling, starlingPodOn } from '../../support/kube/chart.ts'
import { registryName, startKubernetes } from '../../support/kube/cluster.ts'
import { nodeImage } from '../../support/kube/images.ts'
import { standardLayout } from '../../support/kube/layouts.ts'
import type { KubePrograms } from '../../support/kube/programs.ts'
import { openWorkstation } from '../../support/kube/workstation.ts'
import { htpasswd, pullSecret } from '../../support/upstream-registry.ts'

export type WorkloadKind = (typeof workloadKinds)[number]

const { root } = standardLayout
const privatePort = 5446
export const privateHost = `${registryName}:${privatePort}`
export const publicNodeImage = `${registryName}/mirror/node:1`

export interface RolloutPod {
  readonly metadata: { readonly uid: string; readonly deletionTimestamp?: string }
  readonly spec: { readonly nodeName?: string; readonly containers: readonly { readonly image: string }[] }
  readonly status: { readonly containerStatuses?: readonly { readonly ready: boolean }[] }
}

export const isServing = ({ metadata, status }: RolloutPod) =>
  metadata.deletionTimestamp === undefined && status.containerStatuses?.every(({ ready }) => ready) === true

/** Three machines with real kubelets and the newest containerd, and a registry whose pull secret is in the namespace `default`. */
export async function startRolloutCluster(programs: KubePrograms, undo: AsyncDisposableStack) {
  // A prefetch syncs the file system, so each machine needs its own.
  const start = `mkfs.ext4 -q /var/lib/images.img 4G >&2 && mkdir -p ${root} && mount -o loop /var/lib/images.img ${root}
    keep containerd env PATH='${releasePath(await newestContainerd())}' containerd &`
  const cluster = undo.use(await startKubernetes(programs, 3, { ...standardLayout, start }))
  const { control, machines, dir } = cluster
  const htpasswdFile = join(dir, 'htpasswd')
  await writeFile(htpasswdFile, htpasswd)
  const registry = await cluster.startRegistry({ port: privatePort, htpasswdFile })
  for (const node of machines) {
    await node.type('cp', join(dir, 'ca.crt'), '/etc/ssl/certs/ca-certificates.crt')
    await node.restart('containerd')
  }
  await cluster.registry.store('mirror/node', '1', await nodeImage())
  const shell = await openWorkstation(cluster, programs)
  const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: pullSecret } }) }
  const secret = { type: 'kubernetes.io/dockerconfigjson', metadata: { name: 'pull' }, stringData }
  await control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'Secret', ...secret }))
  const podsOf = async (app: string) =>
    (await control.get<{ items: RolloutPod[] }>(`namespaces/default/pods?labelSelector=app=${app}`)).items

  return {
    cluster,
    registry,
    shell,
    podsOf,
    /** Runs the installer. Kept copies are off by default, so that a deleted image leaves no layers. */
    async install(prefetches: boolean, { keeps = false, plugin = 'kubectl starling' } = {}): Promise<string> {
      const values = `--set keepUsed.enabled=${keeps} --set prefetch.enabled=${prefetches}`
      const output = await shell(`${plugin} install --node-image ${publicNodeImage} ${values}`)
      await allShare(cluster)
      return output
    },
    /** Applies a workload with one pod on each node, which replaces one pod at a time. */
    async deploy(kind: WorkloadKind, name: string, pod: object, more: object = {}): Promise<void> {
      const selector = { matchLabels: { app: name } }
      const apart = [{ labelSelector: selector, topologyKey: 'kubernetes.io/hostname' }]
      const spec = {
        hostNetwork: true,
        terminationGracePeriodSeconds: 0,
        imagePullSecrets: [{ name: 'pull' }],
        affinity: { podAntiAffinity: { requiredDuringSchedulingIgnoredDuringExecution: apart } },
        ...pod,
      }
      const own = {
        DaemonSet: {},
        StatefulSet: { replicas: 3, serviceName: name, podManagementPolicy: 'Parallel' },
        Deployment: { replicas: 3, strategy: { rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } } },
      }[kind]
      const template = { metadata: { labels: selector.matchLabels }, spec }
      const workload = { metadata: { name }, spec: { selector, template, ...own, ...more } }
      await control.apply(JSON.stringify({ apiVersion: 'apps/v1', kind, ...workload }))
    },
    rolledOut: (kind: WorkloadKind, name: string) =>
      control.kubectl('rollout', 'status', `${kind}/${name}`, '--timeout=110s'),
    /** Deletes a workload, and every private image. */
    async remove(kind: WorkloadKind, name: string): Promise<void> {
      await control.kubectl('delete', `${kind}/${name}`)
      const script = `! ctr -n k8s.io containers ls | grep -q ${privateHost} || exit 1
        for digest in $(ctr -n k8s.io images ls | awk '/^${privateHost}/ { print $3 }' | sort -u); do
          ctr -n k8s.io images rm --sync $(ctr -n k8s.io images ls -q target.digest==$digest)
        done`
      const isRemoved = async (node: (typeof machines)[number]) =>
        (await node.run('sh', ['-c', script])).code === 0
      for (const node of machines)
        await eventually(() => isRemoved(node), { timeoutMs: 120_000, intervalMs: 1000 })
    },
    /** The lines of Starling's pods that mention a text, oldest first. */
    async logged(text: string): Promise<Record<string, unknown>[]> {
      const logs = machines.map(async (node) => {
        const log = await control.kubectl('logs', ...inStarling, await starlingPodOn(cluster, node))
        return log
          .split('\n')
          .flatMap((line) => (line.includes(text) ? { ...JSON.parse(line), node: node.name } : []))
      })
      return (await Promise.all(logs)).flat().sort((a, b) => (a.time < b.time ? -1 : 1))
    },
    /** The count of `starling_prefetches_total` on all nodes. */
    async released(outcome: 'used' | 'partly-used' | 'unused'): Promise<number> {
      const pattern = new RegExp(`^starling_prefetches_total\\{outcome="${outcome}"\\} (\\d+)`, 'm')
      const texts = machines.map(async ({ address }) =>
        (await fetch(`http://${address}:5003/metrics`)).text(),
      )
      return (await Promise.all(texts)).reduce((sum, text) => sum + Number(pattern.exec(text)?.[1] ?? 0), 0)
    },
  }
}

export type RolloutCluster = Awaited<ReturnType<typeof startRolloutCluster>>
