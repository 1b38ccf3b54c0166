import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import { parseReference } from '../../lib/base/core/reference.ts'
import type { RehearsalReport } from '../../lib/tools/cli/plugin/rehearse/plan/report.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, inStarling, installChart, provideStarling } from '../support/kube/chart.ts'
import { type KubeCluster, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { sleepingImage, starlingImage } from '../support/kube/images.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { drillPods, waiting } from './kubernetes/drill-pods.ts'

const programs = await findKubernetes()
const privateHost = `${registryName}:5446`
const open = (name: string) => `${registryName}/team/${name}:1`
const closed = (name: string) => `${privateHost}/team/${name}:1`
const cached = { imagePullPolicy: 'IfNotPresent' }

/**
 * Node 1 holds most images. No node can reach the registry port of node 2. The containerd of node 3 ignores Starling. Each row has the
 * problem's code on these nodes, or `starts`.
 */
const workloads: Readonly<Record<string, { image: string; container?: object; spec?: object; is: string }>> =
  {
    'shop/web': { image: open('web'), is: 'starts starts bypassed' },
    'shop/api': { image: closed('api'), is: 'starts starts bypassed' },
    'shop/preloaded': { image: open('preloaded'), container: cached, is: 'starts starts starts' },
    'shop/unknown': { image: open('unknown'), is: 'no-holder no-holder bypassed' },
    'shop/lost-layer': { image: open('lost-layer'), is: 'starts missing-blob bypassed' },
    'shop/blocked-port': { image: open('blocked-port'), is: 'holder-unreachable starts bypassed' },
    'shop/newer-build': { image: closed('moving'), is: 'starts private bypassed' },
    'shop/shared': { image: closed('shared'), is: 'blocked-by-pod blocked-by-pod bypassed' },
    'guest/shared': { image: closed('shared'), is: 'private private bypassed' },
    'guest/cached': {
      image: closed('cached'),
      container: cached,
      spec: { imagePullSecrets: [] },
      is: 'private private bypassed',
    },
    'bank/missing-secret': { image: closed('ledger'), is: 'private private bypassed' },
  }

interface Pod {
  readonly metadata: { readonly name: string; readonly uid: string }
  readonly spec: { readonly nodeName: string }
  readonly status: Partial<
    Record<
      'containerStatuses' | 'initContainerStatuses',
      { imageID: string; state: { waiting?: { reason: string } } }[]
    >
  >
}

describe('a rehearsal with real kubelets', { skip: 'missing' in programs && programs.missing }, () => {
  let cluster: KubeCluster
  let guarded: UpstreamRegistry
  let shell: Shell
  let nodes: [KubeMachine, KubeMachine, KubeMachine]
  let report: RehearsalReport
  const pods = drillPods(
    () => cluster,
    (commands) => shell(commands),
  )
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const rehearse = async (options = ''): Promise<RehearsalReport> =>
    JSON.parse(await shell(`kubectl starling rehearse -o json ${options} || [ $? = 1 ]`))

  function codesOf({ workloads: results }: RehearsalReport, title: string): string {
    const { problems } =
      results.find(({ namespace, name }) => `${namespace}/${name}` === title) ?? assert.fail(title)
    return nodes
      .map(({ name }) => problems.find((one) => one.nodes.includes(name))?.code ?? 'starts')
      .join(' ')
  }
  const tableOf = (describe: (title: string) => string) =>
    Object.fromEntries(Object.keys(workloads).map((title) => [title, describe(title)]))
  const outcomes = (codes: string) => codes.replaceAll(/\S+/g, (code) => (code === 'starts' ? code : 'fails'))

  async function push(image: string, seed = '') {
    const { registry, repository, tag = '' } = parseReference(image)
    const content = await sleepingImage(image + seed)
    await (registry === privateHost ? guarded : cluster.registry).store(repository, tag, content)
    return content
  }

  function podSpec(title: string) {
    const { image, container, spec } = workloads[title] ?? assert.fail()
    const containers = [{ name: 'app', image, imagePullPolicy: 'Always', ...container }]
    return {
      hostNetwork: true,
      terminationGracePeriodSeconds: 0,
      imagePullSecrets: [{ name: 'pull' }],
      containers,
      ...spec,
    }
  }

  /** Alternates between Deployments without a replica and CronJobs. */
  function manifestOf(title: string, index: number): object {
    const [namespace, name = ''] = title.split('/')
    const [metadata, labels] = [{ namespace, name }, { app: name }]
    const template = { metadata: { labels }, spec: podSpec(title) }
    if (index % 2 === 0)
      return {
        apiVersion: 'apps/v1',
        kind: 'Deployment',
        metadata,
        spec: { replicas: 0, selector: { matchLabels: labels }, template },
      }
    const jobTemplate = { spec: { template: { spec: { ...template.spec, restartPolicy: 'Never' } } } }
    return {
      apiVersion: 'batch/v1',
      kind: 'CronJob',
      metadata,
      spec: { schedule: '@yearly', suspend: true, jobTemplate },
    }
  }

  const applyAll = (items: readonly object[]) =>
    cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))

  /** Waits until each of the pods has its image, or has failed two pulls, because some pulls succeed only on the kubelet's retry. */
  async function settled(
    isWanted: (pod: Pod) => boolean,
    count: number,
  ): Promise<Map<Pod, 'starts' | 'fails'>> {
    type Event = { involvedObject: { uid: string }; message: string; count: number }
    return eventually(
      async () => {
        const events = (await cluster.control.get<{ items: Event[] }>('events?fieldSelector=reason=Failed'))
          .items
        const found = new Map<Pod, 'starts' | 'fails'>()
        for (const pod of (await cluster.control.get<{ items: Pod[] }>('pods')).items.filter(isWanted)) {
          const failures = events
            .filter(
              ({ involvedObject, message }) =>
                involvedObject.uid === pod.metadata.uid && message.startsWith('Failed to pull'),
            )
            .reduce((sum, event) => sum + event.count, 0)
          if (pod.status.containerStatuses?.[0]?.imageID) found.set(pod, 'starts')
          else if (failures >= 2) found.set(pod, 'fails')
        }
        assert.equal(found.size, count)
        return found
      },
      { ...waiting, timeoutMs: 400_000 },
    )
  }

  before(async () => {
    if ('missing' in programs) return
    cluster = await startKubernetes(programs, 3, undefined, { spareMachines: 0 })
    nodes = [...cluster.machines] as typeof nodes
    shell = await openWorkstation(cluster, programs)
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    guarded = await cluster.startRegistry({ port: 5446, htpasswdFile })
    for (const node of nodes)
      await node.type('cp', `${cluster.dir}/ca.crt`, '/etc/ssl/certs/ca-certificates.crt')
    await provideStarling(cluster)
    await installChart(cluster, `--set=skippedNodes={${nodes[2].name}}`)
    for (const namespace of ['shop', 'bank', 'guest']) {
      await kubectl('create', 'namespace', namespace)
      const secret = namespace === 'guest' ? { ...pullSecret, password: 'wrong' } : pullSecret
      const stringData = { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: secret } }) }
      await pods.apply(namespace, 'Secret', 'pull', { type: 'kubernetes.io/dockerconfigjson', stringData })
    }
    await allShare({ ...cluster, machines: nodes.slice(0, 2) })
  })
  after(() => cluster?.[Symbol.asyncDispose]())

  it("exits with 0 without the kubelet's records, and reports an excluded node once", async (test) => {
    assert.match(
      await shell('kubectl starling rehearse'),
      /^1 workload on 2 nodes: 0 would start, 0 would fail, 0 unknown, 1 not checked$/m,
    )
    await applyAll(['shop/web', 'shop/api'].map(manifestOf))
    const output = await failingOutput(shell, 'kubectl starling rehearse')
    test.diagnostic(output)
    assert.equal(output.match(/excluded from Starling/g)?.length, 1)
    assert.equal(codesOf(await rehearse(), 'shop/web'), 'no-holder no-holder excluded')
    await kubectl('delete', 'deployments,cronjobs', '--all', '-n', 'shop')
  })

  it("passes Starling's own pod, whose image was preloaded", async () => {
    await installChart(cluster, '--set=kubeletDir=/var/lib/kubelet')
    await kubectl('rollout', 'status', 'daemonset/starling', ...inStarling, '--timeout=5m')
    await allShare(cluster)
    assert.match(
      await shell('kubectl starling rehearse'),
      /^1 workload on 3 nodes: 1 would start, 0 would fail, 0 unknown$/m,
    )
  })

  it('names the cause of each failure', async (test) => {
    const [first, second, third] = nodes
    for (const name of ['web', 'preloaded', 'unknown', 'blocked-port']) await push(open(name))
    const lost = await push(open('lost-layer'))
    for (const name of ['web', 'lost-layer']) await first.pull(open(name))
    await first.type('ctr', '-n', 'k8s.io', 'content', 'rm', lost.layers.at(-1)?.digest ?? '')
    await second.pull(open('blocked-port'))
    await third.pull(open('preloaded'))
    for (const name of ['api', 'shared', 'cached', 'moving', 'ledger']) {
      await push(closed(name))
      await pods.create(name === 'ledger' ? 'bank' : 'shop', name, first, closed(name))
    }
    for (const name of ['api', 'shared', 'cached', 'moving']) await pods.buildOf('shop', name)
    await pods.buildOf('bank', 'ledger')
    await push(closed('moving'), 'newer')
    await pods.create('bank', 'moving', second, closed('moving'))
    await pods.buildOf('bank', 'moving')
    // Starling records a namespace while its pod runs.
    await eventually(async () => {
      const images = JSON.parse(await shell('kubectl starling images -o json')) as {
        kept?: { by: unknown[] }
        registry: string
      }[]
      return (
        images.filter(({ registry, kept }) => registry === privateHost && kept?.by.length === 2).length === 6
      )
    }, waiting)
    for (const namespace of ['shop', 'bank']) await kubectl('delete', 'pods', '--all', '-n', namespace)
    await kubectl('delete', 'secret', 'pull', '-n', 'bank')
    await applyAll(Object.keys(workloads).map(manifestOf))
    await third.type('sed', '-i', 's|/certs.d"|/other.d"|', '/etc/containerd/config.toml')
    await third.restart('containerd')
    // A pod on node 2 would otherwise give node 3 a kept copy during the outage, from which node 1 could pull.
    for (const node of [first, third])
      await node.type(
        'nft',
        `table inet drill { chain out { type filter hook output priority 0; ip daddr ${second.address} tcp dport 5002 drop; }; }`,
      )

    await eventually(async () => {
      report = await rehearse()
      assert.deepEqual(
        tableOf((title) => codesOf(report, title)),
        tableOf((title) => workloads[title]?.is ?? ''),
      )
      return true
    }, waiting)
    test.diagnostic(await failingOutput(shell, 'kubectl starling rehearse'))
  })

  it('reads each blob with the same results', async () => {
    const { workloads: results, data } = await rehearse('--read-data')
    assert.deepEqual(results, report.workloads)
    assert.ok(data && data.blobs > 10 && data.corrupt.length === 0, JSON.stringify(data))
  })

  it("uses the operator's permissions, and does not guess whether a Secret exists", async () => {
    const resources =
      'deployments,statefulsets,daemonsets,replicasets,cronjobs,jobs,replicationcontrollers,pods,serviceaccounts'
    await shell(`
      kubectl create clusterrole nodes --verb=list --resource=nodes
      kubectl create clusterrolebinding nodes --clusterrole=nodes --user=clerk
      kubectl create role exec -n starling --verb=get,list,create --resource=pods,pods/exec,daemonsets
      kubectl create rolebinding exec -n starling --role=exec --user=clerk
      kubectl create role list -n bank --verb=list --resource=${resources}
      kubectl create rolebinding list -n bank --role=list --user=clerk`)
    assert.match(await failingOutput(shell, 'kubectl starling rehearse --as clerk'), /--workload-namespace/)
    const limited = await rehearse(`--as clerk --workload-namespace bank --registry ${privateHost}`)
    assert.equal(limited.workloads.length, 1)
    assert.equal(codesOf(limited, 'bank/missing-secret'), 'secret-unreadable secret-unreadable bypassed')
  })

  it('agrees with an outage in which every workload starts on every node', async () => {
    // The kubelet then has a record of Starling's image that does not cover its own name.
    await cluster.registry.store('copy/starling', '1', await starlingImage())
    const containers = [
      {
        name: 'app',
        image: `${registryName}/copy/starling:1`,
        command: ['node', '-e', 'setInterval(() => {}, 1e6)'],
      },
    ]
    await pods.create('default', 'copy', nodes[1], '', { containers })
    await pods.buildOf('default', 'copy')
    await pods.remove('default', 'copy')

    await Promise.all([cluster.registry.stop(), guarded.stop()])
    const found = new Map<string, string>()
    const titles = Object.keys(workloads)
    // A pod of `guest` blocks another only once it waits.
    for (const group of Map.groupBy(titles.toSorted(), (title) => title.startsWith('shop/')).values()) {
      const items = group.flatMap((title) =>
        nodes.map(({ name: nodeName }) => {
          const metadata = { namespace: title.split('/')[0], name: `${title.replace('/', '-')}-${nodeName}` }
          return { apiVersion: 'v1', kind: 'Pod', metadata, spec: { ...podSpec(title), nodeName } }
        }),
      )
      await applyAll(items)
      const isNew = (pod: Pod) => items.some(({ metadata }) => metadata.name === pod.metadata.name)
      for (const [pod, outcome] of await settled(isNew, items.length)) found.set(pod.metadata.name, outcome)
    }
    assert.deepEqual(
      tableOf((title) => nodes.map(({ name }) => found.get(`${title.replace('/', '-')}-${name}`)).join(' ')),
      tableOf((title) => outcomes(codesOf(report, title))),
    )
  })

  it("agrees with the restart of Starling's own pods, under the kubelet's credential checks", async (test) => {
    for (const namespace of ['shop', 'bank', 'guest'])
      await kubectl('delete', 'pods', '--all', '-n', namespace, '--force')
    await nodes[2].type(
      'sh',
      '-c',
      'echo imagePullCredentialsVerificationPolicy: AlwaysVerify >>/etc/kubernetes/kubelet.yaml',
    )
    await nodes[2].restart('kubelet')
    const predicted = 'starts own-image own-image'
    await eventually(async () => {
      assert.equal(codesOf(await rehearse('--workload-namespace starling'), 'starling/starling'), predicted)
      return true
    }, waiting)
    test.diagnostic(await failingOutput(shell, 'kubectl starling rehearse --workload-namespace starling'))
    await kubectl('delete', 'pods', ...inStarling, '--selector=app.kubernetes.io/name=starling')
    const found = [...(await settled(({ metadata }) => /^starling-\w{5}$/.test(metadata.name), 3))]
    const actual = nodes.map(({ name }) => found.find(([pod]) => pod.spec.nodeName === name)?.[1])
    assert.equal(actual.join(' '), outcomes(predicted))
    assert.equal(codesOf(await rehearse(), 'shop/web').split(' ')[1], 'node-unavailable')
  })
})
