// Starling on real k0s, if `k0s` is on PATH. The tests share one cluster, and each continues from the one before it.

import assert from 'node:assert/strict'
import { readFile, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { after, afterEach, before, describe, it } from 'node:test'
import { parse } from 'yaml'
import type { CheckLine } from '../../lib/base/core/check-line.ts'
import type { ImageView } from '../../lib/base/core/ops-view.ts'
import type { RehearsalReport } from '../../lib/tools/cli/plugin/rehearse/plan/report.ts'
import { eventually } from '../support/eventually.ts'
import { allShare, starlingOn } from '../support/kube/chart.ts'
import { registryName, runPod } from '../support/kube/cluster.ts'
import { nodeImage, nodeReference, sleepingImage } from '../support/kube/images.ts'
import { bundleDir, findK0s, type K0sCluster, k0sImages, k0sPaths, startK0s } from '../support/kube/k0s.ts'
import type { KubeMachine } from '../support/kube/machine.ts'
import { failingOutput, openWorkstation, type Shell } from '../support/kube/workstation.ts'
import { writeOciArchive } from '../support/oci-files.ts'
import type { TestImage } from '../support/oci-image.ts'
import { htpasswd, pullSecret } from '../support/upstream-registry.ts'
import { attachE2eLab, completeRun } from './kubernetes/e2e-lab.ts'

const programs = await findK0s()
const waiting = { timeoutMs: 180_000, intervalMs: 1000 }
const app = `${registryName}/team/app:1`
const bundled = `${registryName}/team/bundled:1`
const privateHost = `${registryName}:5446`
const privatePlugin = `${privateHost}/team/plugin:1`

describe('Starling on k0s', { skip: 'missing' in programs && programs.missing }, () => {
  let cluster: K0sCluster
  let shell: Shell
  let first: KubeMachine
  let second: KubeMachine
  /** The installer's entry for k0sctl. */
  let entry: { files: { dst: string; data: string }[]; hooks: { apply: { before: string[] } } }
  /** The result of that entry, for a node that has not booted yet. */
  let preparation: Record<string, string>
  let nodeBundle: Record<string, Buffer>

  const kubectl = (...args: readonly string[]) => cluster.control.kubectl(...args)
  const starlingContainers = () =>
    kubectl(
      'get',
      'pods',
      '-n',
      'starling',
      '-l',
      'app.kubernetes.io/name=starling',
      '-o=jsonpath={..containerID}',
    ).then((ids) => ids.split(' ').sort())
  const imageNames = (node: KubeMachine) => node.type('ctr', '-n', 'k8s.io', 'images', 'ls', '-q')

  async function archiveOf(file: string, name: string, image: TestImage): Promise<string> {
    await writeOciArchive(join(cluster.dir, file), [{ name, image }])
    return join(cluster.dir, file)
  }

  /** Applies the entry in the order of k0sctl. */
  async function prepare(node: KubeMachine): Promise<void> {
    for (const { dst, data } of entry.files) {
      await node.type('mkdir', '-p', dirname(dst))
      assert.equal((await node.run('tee', [dst], data)).code, 0)
    }
    for (const command of entry.hooks.apply.before)
      await node.type('sh', '-c', command.replaceAll('sudo ', ''))
  }

  /** Waits for a result of the node's test pull. */
  const testPull = (node: KubeMachine, expected: Partial<CheckLine>) =>
    eventually(async () => {
      const lines = await starlingOn<CheckLine[]>(cluster, node, 'check')
      const line = lines.find(({ what }) => what === 'test pull')
      assert.partialDeepStrictEqual(line, expected)
      return line
    }, waiting)
  const reachesMirror = (node: KubeMachine) =>
    testPull(node, { verdict: 'ok', detail: 'containerd reaches the mirror' })

  const isOffered = (node: KubeMachine, name: string, expected = {}) =>
    eventually(async () => {
      const images = await starlingOn<ImageView[]>(cluster, node, 'images')
      const outlook = images.find(({ reference }) => reference === name)?.withoutRegistry
      assert.partialDeepStrictEqual(outlook, { pullable: true, ...expected })
      return true
    }, waiting)

  /** Starts a pod that pulls its image, even if its node has it. */
  const pullAndRun = (name: string, image: string, on: KubeMachine) =>
    runPod(cluster, name, {
      image,
      on,
      spec: { containers: [{ name: 'app', image, imagePullPolicy: 'Always' }] },
    })

  before(async () => {
    if ('missing' in programs) return
    cluster = await startK0s(programs)
    shell = await openWorkstation(cluster, programs, [])
    const archive = await archiveOf('node.tar', nodeReference, await nodeImage())
    nodeBundle = { [`${bundleDir}/node.tar`]: await readFile(archive) }
    first = cluster.machines[0] ?? assert.fail()
    await first.type('cp', archive, bundleDir)
    second = await cluster.addWorker(nodeBundle)
    await eventually(async () => (await imageNames(first)).includes(nodeReference), waiting)
  })
  afterEach(() => cluster.registry.start())
  after(() => cluster?.[Symbol.asyncDispose]())

  it('the installer refuses stock nodes, and accepts them with the drop-in that it prints', async (test) => {
    const output = await failingOutput(shell, 'kubectl starling install --yes')
    test.diagnostic(output)
    const [, path = '', text = ''] =
      /^On node-1, node-2, create (\S+) with these lines:\n\n(.*?\n)\nK0s then/ms.exec(output) ??
      assert.fail(output)
    entry = parse(/^files:\n(?:(?: .*|hooks:)?\n)+/m.exec(output)?.[0] ?? '')
    preparation = { [path]: text, [`${k0sPaths.configDir}/certs.d/.keep`]: '' }
    for (const node of cluster.machines) {
      const containerdId = () => node.type('cat', '/run/k0s/containerd.pid')
      const earlier = await containerdId()
      await prepare(node)
      assert.equal(await node.type('cat', path), text)
      await eventually(async () => (await containerdId()) !== earlier && (await imageNames(node)), waiting)
    }
    assert.match(await shell('kubectl starling install --yes --dry-run 2>&1'), /\bk0s\b/)
  })

  it('passes the acceptance suite', async (test) => {
    const lab = await attachE2eLab(cluster, shell, { configDir: `${k0sPaths.configDir}/certs.d` })
    assert.deepEqual(await lab.run(test, []), completeRun)
  })

  it("every node's test pull reaches the mirror after an installation", async (test) => {
    test.diagnostic(await shell('kubectl starling install --yes --set kubeletDir=/var/lib/k0s/kubelet 2>&1'))
    await allShare(cluster)
    for (const node of cluster.machines) await reachesMirror(node)
    assert.doesNotMatch(await imageNames(first), /reach-test/)
  })

  it('refuses paths of the kubelet that the nodes lack, and leaves the pods running', async () => {
    const earlier = await starlingContainers()
    const output = await failingOutput(
      shell,
      'kubectl starling install --yes --set trust.certificates=kubelet',
    )
    assert.match(output, /node-1, node-2: .*kubelet-server-current\.pem.*\[PATH_MISSING\]/s)
    const typo = await failingOutput(
      shell,
      'kubectl starling install --yes --set kubeletDir=/var/lib/kubelte',
    )
    assert.match(typo, /node-1, node-2: .*\/var\/lib\/kubelte.*\[PATH_MISSING\]/s)
    assert.deepEqual(await starlingContainers(), earlier)
  })

  it("shares one node's bundle, and refuses an import that a reboot would undo", async () => {
    await first.type('cp', await archiveOf('apps.tar', bundled, await sleepingImage('bundled')), bundleDir)
    await isOffered(second, bundled)
    await pullAndRun('bundled', bundled, second)
    const other = await archiveOf('other.tar', bundled, await sleepingImage('other'))
    await assert.rejects(shell(`kubectl starling import ${other}`), /a bundle on node-1 \(\S+\/apps\.tar\)/)
  })

  it('keeps sharing through a restart of k0s, without a restart of its pods', async () => {
    await cluster.registry.store('team/app', '1', await sleepingImage('app', 1_000_000))
    await pullAndRun('before', app, first)
    const earlier = await starlingContainers()
    await second.restart('k0s')
    await reachesMirror(second)
    await isOffered(second, app)
    await cluster.registry.stop()
    await pullAndRun('after-restart', app, second)
    assert.deepEqual(await starlingContainers(), earlier)
  })

  it('predicts an outage in a rehearsal', async () => {
    const rehearse = async (): Promise<RehearsalReport> =>
      JSON.parse(await shell('kubectl starling rehearse --output json || true'))
    const unknownImage = `--image=${registryName}/team/absent:1`
    await kubectl('create', 'deployment', 'absent', unknownImage, '--replicas=0')
    const { workloads } = await rehearse()
    const outcomes = Object.fromEntries(workloads.map(({ name, outcome }) => [name, outcome]))
    const expected = {
      absent: 'fails',
      before: 'starts',
      bundled: 'starts',
      'kube-proxy': 'starts',
      starling: 'starts',
    }
    assert.partialDeepStrictEqual(outcomes, expected, JSON.stringify(workloads))
  })

  it('starts again after a reboot in an outage, and then serves the workloads', async () => {
    await cluster.registry.stop()
    const containerOf = () =>
      kubectl(
        'get',
        'pod',
        'after-restart',
        '-o=jsonpath={.status.containerStatuses[?(@.ready==true)].containerID}',
      )
    const earlier = await containerOf()
    await second.halt()
    await second.boot()
    await eventually(async () => ![earlier, ''].includes(await containerOf()), waiting)
    await allShare(cluster)
    await reachesMirror(second)
  })

  it('a worker joins in an outage with the exported archive, which has no private network plugin', async (test) => {
    const htpasswdFile = join(cluster.dir, 'htpasswd')
    await writeFile(htpasswdFile, htpasswd)
    const guarded = await cluster.startRegistry({ port: 5446, htpasswdFile })
    await guarded.store('team/plugin', '1', await sleepingImage('plugin'))
    await cluster.control.apply(JSON.stringify(networkPlugin), '--namespace=kube-system')
    await kubectl('rollout', 'status', '--namespace=kube-system', 'daemonset/plugin', '--timeout=110s')
    for (const node of cluster.machines) await isOffered(node, k0sImages.kubeproxy, { reason: 'public' })
    await Promise.all([cluster.registry.stop(), guarded.stop()])

    const output = await shell('kubectl starling export --output starling.tar 2>&1')
    test.diagnostic(output)
    assert.match(output, new RegExp(`^warning: omitted as possibly private.* ${privatePlugin}$`, 'm'))
    const { manifests } = JSON.parse(await shell('tar -xOf starling.tar index.json'))
    const names = manifests.map(({ annotations }: never) => annotations['io.containerd.image.name'])
    assert.deepEqual(names.sort(), [nodeReference, ...Object.values(k0sImages)].sort())

    const archive = await readFile(join(cluster.dir, 'clone', 'starling.tar'))
    const added = await cluster.addWorker({
      ...preparation,
      [`${bundleDir}/starling.tar`]: archive,
    })
    await allShare(cluster)
    await isOffered(added, app)
    await pullAndRun('on-new-node', app, added)
  })

  it('reports a stock worker, whose pod becomes ready only once it has the drop-in', async (test) => {
    const stock = await cluster.addWorker(nodeBundle)
    const { detail } = await testPull(stock, { verdict: 'wrong', code: 'CONFIG_PATH_WRONG' })
    assert.ok(detail.includes(k0sPaths.configDir), detail)
    assert.doesNotMatch(detail, /restart/)
    assert.equal((await fetch(`http://${stock.address}:5003/readyz`)).ok, false)
    const status = await shell('kubectl starling status 2>&1 || true')
    test.diagnostic(status)
    assert.match(status, new RegExp(`${stock.name}: pod \\S+ is not ready`))

    await prepare(stock)
    await reachesMirror(stock)
    await allShare(cluster)
    await isOffered(stock, app)
    await cluster.registry.stop()
    await pullAndRun('on-stock-node', app, stock)
  })
})

/** A DaemonSet like that of a network plugin, with a private image. */
const networkPlugin = {
  apiVersion: 'v1',
  kind: 'List',
  items: [
    {
      apiVersion: 'v1',
      kind: 'Secret',
      metadata: { name: 'pull' },
      type: 'kubernetes.io/dockerconfigjson',
      stringData: { '.dockerconfigjson': JSON.stringify({ auths: { [privateHost]: pullSecret } }) },
    },
    {
      apiVersion: 'apps/v1',
      kind: 'DaemonSet',
      metadata: { name: 'plugin' },
      spec: {
        selector: { matchLabels: { app: 'plugin' } },
        template: {
          metadata: { labels: { app: 'plugin' } },
          spec: {
            hostNetwork: true,
            priorityClassName: 'system-node-critical',
            imagePullSecrets: [{ name: 'pull' }],
            containers: [{ name: 'plugin', image: privatePlugin }],
          },
        },
      },
    },
  ],
}
