import assert from 'node:assert/strict'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { after, before, describe, it } from 'node:test'
import type { ClusterHealthView } from '../../lib/base/core/activity-view.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { OutageReadiness } from '../../lib/base/core/outage-readiness.ts'
import { newestContainerd } from '../support/containerd-release.ts'
import { eventually } from '../support/eventually.ts'
import { type KubeCluster, refusePod, registryName, startKubernetes } from '../support/kube/cluster.ts'
import { importImage, nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { eksLayout } from '../support/kube/layouts.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { findKubernetes } from '../support/kube/programs.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { buildImage, type PlatformImage } from '../support/oci-image.ts'
import { tempFolder } from '../support/temp-folder.ts'
import { htpasswd, pullSecret, type UpstreamRegistry } from '../support/upstream-registry.ts'
import { withProvider } from './kubernetes/credential-provider.ts'

const programs = await findKubernetes()
const waiting = { timeoutMs: 420_000, intervalMs: 3000 }
const host = `${registryName}:5446`
/** The credentials are in the pod, in its service account, and with the kubelet's credential provider. */
const podFields = {
  shop: { imagePullSecrets: [{ name: 'pull' }] },
  bank: { serviceAccountName: 'app' },
  ops: {},
}
type Namespace = keyof typeof podFields
const namespaces = Object.keys(podFields) as Namespace[]

interface App {
  readonly namespace: Namespace
  readonly name: string
  readonly reference: string
  readonly image: PlatformImage
}

describe('thirty private applications that ran before the installation, on nodes that discard layers', {
  skip: 'missing' in programs && programs.missing,
}, () => {
  const undo = new AsyncDisposableStack()
  const apps: App[] = []
  let bases: PlatformImage[]
  let cluster: KubeCluster
  let upstream: UpstreamRegistry
  let shell: Shell
  const kubectl = (...args: string[]) => cluster.control.kubectl(...args)
  const machine = (index: number) => cluster.machines[index] ?? assert.fail()
  const app = (index: number) => apps[index] ?? assert.fail()
  const apply = (...items: object[]) =>
    cluster.control.apply(JSON.stringify({ apiVersion: 'v1', kind: 'List', items }))
  const object = (kind: string, namespace: string, name: string, rest: object) => ({
    apiVersion: 'v1',
    kind,
    metadata: { namespace, name, labels: { test: 'workload' } },
    ...rest,
  })
  const secret = (namespace: string, login: object) =>
    object('Secret', namespace, 'pull', {
      type: 'kubernetes.io/dockerconfigjson',
      stringData: { '.dockerconfigjson': JSON.stringify({ auths: { [host]: login } }) },
    })
  const setSecurity = (level: string) =>
    kubectl(
      'label',
      'namespaces',
      ...namespaces,
      '--overwrite',
      `pod-security.kubernetes.io/enforce=${level}`,
    )
  const layerRequests = () =>
    upstream
      .requests()
      .filter(({ method, path, status }) => method === 'GET' && path.includes('/blobs/') && status < 300)
  const readiness = async (): Promise<OutageReadiness> =>
    JSON.parse(await shell('kubectl starling status --output json 2>/dev/null || true')).outage

  async function push(namespace: Namespace, name: string, tag: string, base: number): Promise<App> {
    const seed = `${namespace}/${name}:${tag}`
    const layers = [{ sizeBytes: 300_000, gzip: 'stored' } as const]
    const image = await buildImage({
      seed,
      layers,
      base: bases[base] ?? assert.fail(),
      entrypoint: ['/sleep', 'infinity'],
    })
    await upstream.store(`${namespace}/${name}`, tag, image)
    return { namespace, name: `${name}-${tag}`, reference: `${host}/${seed}`, image }
  }

  async function run(some: readonly App[], nodeOf: (index: number) => KubeMachine): Promise<void> {
    const pods = some.map(({ namespace, name, reference }, index) => {
      const containers = [{ name: 'app', image: reference }]
      const place = { nodeName: nodeOf(index).name, hostNetwork: true, terminationGracePeriodSeconds: 0 }
      return object('Pod', namespace, name, { spec: { containers, ...place, ...podFields[namespace] } })
    })
    await apply(...pods)
    await eventually(async () => {
      const ids = await kubectl(
        'get',
        'pods',
        '-A',
        '--field-selector=status.phase=Running',
        '-o=jsonpath={..imageID}',
      )
      assert.deepEqual(
        some.filter(({ image }) => !ids.includes(image.root.digest)).map(({ reference }) => reference),
        [],
      )
      return true
    }, waiting)
  }

  async function prepare(node: KubeMachine): Promise<void> {
    await importImage([node], nodeReference, await nodeImage())
    await node.type('sh', '-c', 'cat "$SSL_CERT_FILE" >>/etc/ssl/certs/ca-certificates.crt')
  }

  /** The first application runs on the first node. */
  async function refuseWithoutCredentials(nodes = cluster.machines): Promise<void> {
    const { reference, image } = app(0)
    for (const on of nodes) {
      const spec = {
        containers: [{ name: 'app', image: `${reference}@${image.root.digest}`, imagePullPolicy: 'Always' }],
      }
      await refusePod(cluster, 'without-credentials', { image: reference, on, spec })
    }
  }

  async function assertNothingLeft(): Promise<void> {
    assert.doesNotMatch(await kubectl('get', 'pods', '-A', '-o=name'), /starling-repair/)
    const known = new Set<string>(apps.map(({ image }) => image.root.digest))
    await eventually(
      async () => {
        for (const node of cluster.machines) {
          const names = await node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')
          const digests = names
            .split('\n')
            .flatMap((name) => (name.startsWith(host) && name.split('@')[1]) || [])
          assert.deepEqual(
            digests.filter((digest) => !known.has(digest)),
            [],
          )
        }
        return true
      },
      { timeoutMs: 30_000 },
    )
    const { nodes }: ClusterHealthView = JSON.parse(
      await shell('kubectl starling status --output json 2>/dev/null || true'),
    )
    const failing = nodes.flatMap(({ problems = [] }) =>
      problems.filter(({ code }) => code === 'PULL_FAILING'),
    )
    const named = failing.flatMap(({ message }) => message.match(/sha256:\w+/g) ?? [])
    assert.deepEqual(
      named.filter((digest) => !known.has(digest)),
      [],
    )
  }

  async function waitUntilKept(): Promise<void> {
    await eventually(async () => {
      const images: ImageView[] = JSON.parse(await shell('kubectl starling images --output json'))
      const isKept = ({ image }: App) =>
        images.some((one) => one.digest === image.root.digest && one.kept?.by.length === 2)
      assert.deepEqual(
        apps.filter((one) => !isKept(one)).map(({ reference }) => reference),
        [],
      )
      assert.equal(images.filter(({ registry }) => registry === host).length, apps.length)
      return true
    }, waiting)
  }

  before(async () => {
    if ('missing' in programs) return
    const kubelet = await withProvider(
      programs.kubelet,
      undo.use(await tempFolder('provider')).path,
      `${host}/ops`,
    )
    const layout = { binDir: (await newestContainerd()).binDir, ...eksLayout(3) }
    cluster = undo.use(await startKubernetes({ ...programs, kubelet }, 2, layout))
    shell = await openWorkstation(cluster, programs)
    await Promise.all(cluster.machines.map(prepare))
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    upstream = await cluster.startRegistry({ port: 5446, htpasswdFile })
    bases = await Promise.all(['a', 'b', 'c'].map((seed) => sleepingImage(seed, 4_000_000)))
    for (const namespace of namespaces) await kubectl('create', 'namespace', namespace)
    const account = object('ServiceAccount', 'bank', 'app', podFields.shop)
    const limits = [{ type: 'Container', min: { cpu: '10m' }, defaultRequest: { cpu: '10m' } }]
    const range = object('LimitRange', 'ops', 'minimum', { spec: { limits } })
    await apply(secret('shop', pullSecret), secret('bank', pullSecret), account, range)
    for (let index = 0; index < 30; index++)
      apps.push(await push(namespaces[index % 3] ?? 'shop', `app${index}`, '1', Math.floor(index / 3) % 3))
    await eventually(() => kubectl('get', 'serviceaccount/default', '-n', 'ops'), waiting)
    await run(apps, (index) => machine(index % 2))
    for (const node of cluster.machines)
      await node.type('ctr', '-n', 'k8s.io', 'leases', 'create', '--id', 'collect')
    for (const node of cluster.machines)
      await node.type('ctr', '-n', 'k8s.io', 'leases', 'rm', '--sync', 'collect')
    await setSecurity('restricted')
    upstream.forget()
  })
  after(() => undo.disposeAsync())

  it('are counted by the installer, and have the same fix in the status', async (test) => {
    const output = await shell('kubectl starling install --yes 2>&1')
    test.diagnostic(output)
    assert.match(output, /^ +layers from before .* kubectl starling repair$/m)
    assert.match(output, /\b30 images\b.*\n +kubectl starling repair\n$/)
    await eventually(async () => {
      const fixes = (await readiness()).notReady.filter(({ fix }) => fix.endsWith('kubectl starling repair'))
      return fixes.length === 30
    }, waiting)
    await refuseWithoutCredentials()
  })

  it('are only listed by a dry run', async (test) => {
    const output = await shell('kubectl starling repair --dry-run')
    test.diagnostic(output)
    for (const { reference, namespace, name } of apps)
      assert.match(output, new RegExp(`${reference} .* ${namespace}/${name}\n`))
    assert.deepEqual(layerRequests(), [])
    assert.doesNotMatch(await kubectl('get', 'events', '-A'), /starling-repair/)
  })

  it('are repaired as far as admission and the registry allow, and nothing stays behind', async (test) => {
    await apply(secret('shop', { ...pullSecret, password: 'wrong' }))
    await kubectl('create', 'quota', 'none', '--hard=pods=0', '-n', 'bank')
    const names = apps.slice(0, 3).map(({ reference }) => reference)
    const output = await failingOutput(
      shell,
      `kubectl starling repair ${names.join(' ')} ${host}/shop/unused:1`,
    )
    test.diagnostic(output)
    const failures = [
      ...output.matchAll(/cannot repair (\S+?):? .*\[(\w+)\]\n.*--address \S+ .*content fetch/g),
    ]
    assert.deepEqual(Object.fromEntries(failures.map(([, name, code]) => [name, code])), {
      [`${host}/shop/unused:1`]: 'NO_POD',
      [app(0).reference]: 'REGISTRY_REFUSED',
      [app(1).reference]: 'POD_REFUSED',
    })
    assert.doesNotMatch(await shell('kubectl starling repair --dry-run'), new RegExp(app(2).reference))
    await assertNothingLeft()
  })

  it('have nothing left behind after an interruption', async () => {
    await shell(`mkfifo created
      kubectl get pods -n shop -l app.kubernetes.io/name=starling-repair --watch -o name >created &
      watch=$!
      kubectl-starling repair ${app(0).reference} &
      read -r pod <created
      kill -INT $!
      kill $watch
      code=0; wait $! || code=$?; [ $code = 130 ]`)
    await assertNothingLeft()
    await apply(secret('shop', pullSecret))
    await kubectl('delete', 'quota/none', '-n', 'bank')
  })

  it('are repaired with one download of each layer, while a pod without credentials is refused', async (test) => {
    const startedMs = performance.now()
    let endedMs = 0
    const repairing = shell('kubectl starling repair 2>&1').finally(() => {
      endedMs = performance.now()
    })
    const refusing = (async () => {
      while (endedMs === 0) await refuseWithoutCredentials()
    })()
    const [output] = await Promise.all([repairing, refusing])
    const requests = layerRequests()
    const bytes = requests.reduce((sum, request) => sum + request.bytes, 0)
    test.diagnostic(output.split('\n').slice(-4).join('\n'))
    test.diagnostic(
      `repaired in ${((endedMs - startedMs) / 1000).toFixed(0)} s, with ${bytes} bytes in ${requests.length} layers`,
    )
    await waitUntilKept()
    test.diagnostic(
      `two kept copies of each after another ${((performance.now() - endedMs) / 1000).toFixed(0)} s`,
    )
    const layers = new Set(apps.flatMap(({ image }) => image.layers.map(({ digest }) => digest)))
    // The sandbox image has the first layer of the bases, so the nodes still had that one.
    layers.delete(app(0).image.layers[0]?.digest ?? assert.fail())
    const downloaded = layerRequests().map(({ path }) => /sha256:\w+/.exec(path)?.[0] ?? '')
    assert.deepEqual(downloaded.filter((digest) => layers.has(digest as never)).sort(), [...layers].sort())
    await assertNothingLeft()
    await refuseWithoutCredentials()
  })

  it('need no second repair', async () => {
    upstream.forget()
    assert.doesNotMatch(await shell('kubectl starling repair'), new RegExp(host))
    assert.deepEqual(layerRequests(), [])
  })

  it('start on a new node in an outage, like a later build on their base', async (test) => {
    await setSecurity('privileged')
    const later = await push('shop', 'app0', '2', 0)
    apps.push(later)
    await run([later], () => machine(1))
    await waitUntilKept()
    await upstream.stop()
    await kubectl('delete', 'pods', '-A', '--selector=test=workload', '--wait=false')
    const added = await cluster.addMachine({ zone: 'a' })
    await prepare(added)
    await added.enableKubelet()
    await eventually(() => kubectl('get', 'node', added.name), waiting)
    await eventually(
      () =>
        shell(
          `kubectl -n starling wait pods --for=condition=Ready --field-selector=spec.nodeName=${added.name}`,
        ),
      waiting,
    )
    const startedMs = performance.now()
    await run(apps, () => added)
    test.diagnostic(`all started in ${((performance.now() - startedMs) / 1000).toFixed(0)} s`)
    await refuseWithoutCredentials([added])
  })
})
