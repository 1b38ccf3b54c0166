import assert from 'node:assert/strict'
import { eventually } from '../../support/eventually.ts'
import type { KubeCluster } from '../../support/kube/cluster.ts'
import type { KubeMachine } from '../../support/kube/machine.ts'
import type { Shell } from '../../support/kube/workstation.ts'

export const waiting = { timeoutMs: 180_000, intervalMs: 1000 }

interface ContainerStatus {
  readonly imageID: string
  readonly restartCount: number
  readonly state: { waiting?: { reason: string; message?: string }; running?: object }
}

/** Runs pods with the policy `Always` and their namespace's secret `pull`, and observes their pulls. */
export function drillPods(getCluster: () => KubeCluster, shell: Shell) {
  const apply = (namespace: string, kind: string, name: string, rest: object) =>
    getCluster().control.apply(
      JSON.stringify({ apiVersion: 'v1', kind, metadata: { name, namespace }, ...rest }),
    )

  function create(namespace: string, name: string, node: KubeMachine, image: string, more = {}) {
    const containers = [{ name: 'app', image, imagePullPolicy: 'Always' }]
    const common = {
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      imagePullSecrets: [{ name: 'pull' }],
    }
    return apply(namespace, 'Pod', name, { spec: { nodeName: node.name, ...common, containers, ...more } })
  }

  const remove = (namespace: string, ...names: string[]) =>
    getCluster().control.kubectl('delete', 'pod', ...names, '-n', namespace)

  async function statusOf(namespace: string, name: string, kind = 'containerStatuses') {
    const { status } = await getCluster().control.get<{ status: Record<string, ContainerStatus[]> }>(
      `namespaces/${namespace}/pods/${name}`,
    )
    return status[kind]?.[0]
  }

  async function withDiagnostics<T>(work: Promise<T>): Promise<T> {
    return work.catch(async (cause) => {
      const log = await shell(
        'kubectl starling status || true; kubectl starling images; kubectl get events -A | tail -30',
      )
      throw new Error(log, { cause })
    })
  }

  /** Resolves to the build that the pod runs. */
  function buildOf(namespace: string, name: string): Promise<string> {
    const started = async () => {
      const status = await statusOf(namespace, name)
      return status?.state.running && status.imageID.replace(/.*@/, '')
    }
    return withDiagnostics(eventually(started, { ...waiting, what: `${namespace}/${name} starts` }))
  }

  async function run(namespace: string, node: KubeMachine, image: string): Promise<string> {
    await create(namespace, 'once', node, image)
    const build = await buildOf(namespace, 'once')
    await remove(namespace, 'once')
    return build
  }

  /** Waits until the kubelet has failed this many pulls of a pod, which must never start. */
  async function failsPulls(namespace: string, name: string, count: number): Promise<void> {
    const selector = `fieldSelector=involvedObject.name=${name},reason=Failed`
    const result = await eventually(async () => {
      if ((await statusOf(namespace, name))?.imageID) return 'started'
      const { items } = await getCluster().control.get<{ items: { message: string; count: number }[] }>(
        `namespaces/${namespace}/events?${selector}`,
      )
      const pulls = items.filter(({ message }) => message.startsWith('Failed to pull'))
      return pulls.reduce((sum, event) => sum + event.count, 0) >= count && 'refused'
    }, waiting)
    assert.equal(result, 'refused', `${namespace}/${name}`)
  }

  return { apply, create, remove, statusOf, withDiagnostics, buildOf, run, failsPulls }
}
