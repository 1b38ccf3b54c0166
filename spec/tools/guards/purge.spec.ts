import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { version } from '../../../lib/base/system/version.ts'
import { type DaemonSetObject, nameLabel } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { storedFootprint } from '../../../lib/tools/cluster-installer/plan/task-pods.ts'
import { empty, failAt, installed, nodes, onBoth, run } from '../../wiring/harness/installer.ts'
import type { FakeKubernetes, Setup } from './fake-kubernetes.ts'
import { agentWith, hostPaths, objectOf } from './fake-objects.ts'

const purge = 'uninstall --purge'
const labels = { [nameLabel]: 'starling' }
/** As the operator creates it, or the chart of 0.14.0. */
const unmarkedKeys = objectOf('Secret', 'starling-authority')
/** As the chart's Job creates it. */
const keys = {
  ...unmarkedKeys,
  metadata: { ...unmarkedKeys.metadata, annotations: { 'starling/created-by': 'job' } },
}
const imports = objectOf('ConfigMap', 'starling-imports')
const bare = ['kube-system', ...nodes]
const namesIn = ({ objects }: FakeKubernetes) => objects.map(({ metadata }) => metadata.name)
const cleanupIn = ({ objects }: FakeKubernetes) =>
  objects.find(({ metadata }) => metadata.name === 'starling-cleanup') as DaemonSetObject
const clusterObjectsOf = (namespace: string) => {
  const metadata = { name: `starling.${namespace}`, labels }
  return [
    objectOf('ClusterRole', '', '', { metadata }),
    objectOf('ClusterRoleBinding', '', '', { metadata, subjects: [{ namespace }] }),
  ]
}
const otherAgent = objectOf('DaemonSet', '', '', { metadata: { name: 'mirror', namespace: 'other', labels } })

/** A release in a namespace that the installer has created. */
function inOwnNamespace(setup: Setup = {}): FakeKubernetes {
  const cluster = installed({ ...setup, objects: [keys, imports, ...(setup.objects ?? [])] })
  const namespace = cluster.objects.findLast(({ kind }) => kind === 'Namespace')
  Object.assign(namespace?.metadata ?? {}, { annotations: { 'starling/created-by': 'install' } })
  return cluster
}

function setReady({ objects }: FakeKubernetes, node: string, status: 'True' | 'Unknown'): void {
  const found = objects.find(({ metadata }) => metadata.name === node)
  Object(found).status = { ...Object(found).status, conditions: [{ type: 'Ready', status }] }
}

it('no uninstallation guesses the paths of a DaemonSet that does not name them', async (t) => {
  for (const missing of ['socket', 'dataDir']) {
    const cluster = installed()
    const { metadata, spec } = Object(cluster.objects.find(({ kind }) => kind === 'DaemonSet'))
    if (missing === 'socket') metadata.annotations = {}
    else spec.template.spec.volumes = []
    for (const command of ['uninstall', purge])
      assert.match(
        await run(t, cluster, command, 1),
        /lacks the annotation starling\/pin-socket or the volume data/,
      )
    assert.deepEqual(cluster.changes, [])
  }
})

describe('a purge', () => {
  it('leaves nothing of an installation, and cleans the nodes after their agents have stopped', async (t) => {
    const cluster = empty()
    await run(t, cluster, 'install')
    cluster.objects.push(keys, imports)
    cluster.commands.length = 0
    const output = await run(t, cluster, purge)
    assert.match(
      output,
      /^deletes: .*starling-authority.*kept copies.*\/var\/lib\/starling.*^unpins: .*imported:1/ms,
    )
    assert.deepEqual([namesIn(cluster), cluster.commands], [bare, onBoth('installer clean-node (0)')])
  })

  it('finishes what a plain uninstallation has left', async (t) => {
    const cluster = inOwnNamespace()
    await run(t, cluster, 'uninstall')
    assert.deepEqual(namesIn(cluster), [...bare, 'starling-authority', 'starling-imports', 'starling'])
    await run(t, cluster, purge)
    assert.deepEqual(
      [namesIn(cluster), cluster.commands.slice(-2)],
      [bare, onBoth('installer clean-node (0)')],
    )
  })

  it('is given the data directory that a plain uninstallation has left', async (t) => {
    const cluster = inOwnNamespace()
    const { volumes } = Object(cluster.objects.find(({ kind }) => kind === 'DaemonSet')).spec.template.spec
    volumes.find(({ name }: { name: string }) => name === 'data').hostPath.path = '/mnt/my data'
    assert.match(
      await run(t, cluster, 'uninstall'),
      /add --purge, or later run .*uninstall --purge --set 'dataDir=\/mnt\/my data'$/m,
    )
  })

  it('includes the nodes whose containerd an installation would refuse', async (t) => {
    const cluster = empty({ objects: clusterObjectsOf('starling') })
    for (const node of cluster.objects.filter(({ kind }) => kind === 'Node')) {
      Object(node.metadata).labels = { 'kubernetes.io/os': 'linux' }
      Object(node).status.nodeInfo = {
        architecture: 'amd64',
        containerRuntimeVersion: `containerd://${node.metadata.name === 'b' ? '2.0.2-k3s2' : '2.1.4'}`,
      }
    }
    const helm = t.mock.method(cluster.helm, 'run')
    await run(t, cluster, purge)
    const skipped = helm.mock.calls.flatMap(
      ({ arguments: [, input] }) => JSON.parse(input ?? '{}').skippedNodes ?? [],
    )
    assert.deepEqual([skipped, cluster.commands.slice(-2)], [[], onBoth('installer clean-node (0)')])
  })

  const owned = (kind: string, name: string, label = name) => {
    const { metadata, ...object } = objectOf(kind, name, label)
    return { ...object, metadata: { ...metadata, ownerReferences: [{ uid: 'gone' }] } }
  }
  const automatic = [
    objectOf('ServiceAccount', 'default'),
    objectOf('ConfigMap', 'kube-root-ca.crt'),
    objectOf('Event', 'pulled'),
    objectOf('Endpoints', 'starling-nodes', 'starling'),
    owned('Pod', 'starling-keys-1', 'starling-keys'),
    objectOf('Pod', '', '', {
      metadata: { name: 'ending', namespace: 'starling', deletionTimestamp: 'now' },
    }),
  ]
  for (const [title, create, stays] of [
    ['with only objects that Kubernetes manages', () => inOwnNamespace({ objects: automatic }), false],
    ['that the installer has not marked', () => installed(), true],
    ["with the operator's Secret", () => inOwnNamespace({ objects: [objectOf('Secret', 'pull')] }), true],
    ["with another controller's pod", () => inOwnNamespace({ objects: [owned('Pod', 'app')] }), true],
    [
      "with a controller's Secret that is named like Starling's",
      () => inOwnNamespace({ objects: [owned('Secret', 'starling-pull')] }),
      true,
    ],
    ["with the operator's pod", () => inOwnNamespace({ objects: [objectOf('Pod', 'starling-debug')] }), true],
    [
      "with the operator's Secret that is named like a ClusterRole",
      () => inOwnNamespace({ objects: [objectOf('Secret', 'backup.starling', 'starling')] }),
      true,
    ],
    ['whose content is unknown', () => inOwnNamespace({ forbidden: 'endpoints' }), true],
  ] as const)
    it(`${stays ? 'keeps' : 'deletes'} a namespace ${title}`, async (t) => {
      const cluster = create()
      await run(t, cluster, purge)
      assert.equal(cluster.names('Namespace').includes('starling'), stays)
    })

  it("is not implied by a plain uninstallation, which keeps an empty namespace and runs the release's program", async (t) => {
    const cluster = inOwnNamespace({ objects: clusterObjectsOf('starling') })
    cluster.objects = cluster.objects.filter(
      ({ metadata }) => !/^starling-(?:authority|imports)$/.test(metadata.name),
    )
    await run(t, cluster, 'uninstall')
    assert.deepEqual(
      [namesIn(cluster), cluster.commands],
      [[...bare, 'starling'], onBoth('cleanup --certs-d (0)')],
    )
  })

  it('finds the nodes again if the repeated command has values', async (t) => {
    const cluster = inOwnNamespace()
    cluster.crashing.set('starling-cleanup-b', 'always')
    await run(t, cluster, purge, 1)
    const output = await run(t, cluster, `${purge} --set dataDir="/mnt/starling"`, 1)
    assert.match(output, /files in \/mnt\/starling on each node.*Inspecting/s)
  })

  it('keeps keys that a controller manages', async (t) => {
    const cluster = installed({ objects: [owned('Secret', 'starling-authority')] })
    await run(t, cluster, purge)
    assert.deepEqual(cluster.names('Secret'), ['starling-authority'])
  })

  it("deletes unmarked keys only if the release uses them as the chart's", async (t) => {
    const cluster = installed({ objects: [unmarkedKeys, objectOf('Secret', 'starling-psk')] })
    assert.doesNotMatch(await run(t, cluster, purge), /^keeps: .*starling-authority/ms)
    assert.deepEqual(cluster.names('Secret'), ['starling-psk'])
  })

  const revisions = [{ version, values: { trust: { existingSecret: 'starling-authority' } } }]
  const agent = agentWith()
  const annotations = { ...agent.metadata.annotations, 'starling/from-directory': 'true' }
  const ofDirectory = [
    objectOf('Namespace', 'starling'),
    { ...agent, metadata: { ...agent.metadata, annotations } },
  ]
  for (const [title, create, lines] of [
    [
      'after a plain uninstallation',
      () => installed({ revisions, objects: [unmarkedKeys] }),
      ['uninstall', purge],
    ],
    [
      'in an installation from a directory',
      () => empty({ objects: [...ofDirectory, unmarkedKeys] }),
      [purge],
    ],
    [
      'that the command names',
      () => inOwnNamespace(),
      ['uninstall', `${purge} --set trust.existingSecret="starling-authority"`],
    ],
  ] as const)
    it(`keeps and names the operator's keys ${title}`, async (t) => {
      const cluster = create()
      let output = ''
      for (const line of lines) output = await run(t, cluster, line)
      assert.deepEqual(cluster.names('Secret'), ['starling-authority'])
      assert.match(output, /^keeps: .*Secret starling-authority/ms)
    })

  it('deletes nothing of a release that was installed while its plan waited', async (t) => {
    const cluster = empty({ objects: [objectOf('Namespace', 'starling'), keys], countsTemporary: true })
    cluster.intercept = (line) => {
      if (line === 'kubectl get secret starling-psk') cluster.helm.record({ version, values: {} })
    }
    assert.match(await run(t, cluster, purge, 1), /changed the release/)
    assert.deepEqual([cluster.changes, namesIn(cluster).includes('starling-authority')], [[], true])
  })

  for (const [place, added] of [
    ['another namespace', otherAgent],
    ['its namespace, without Helm,', agent],
  ] as const)
    it(`deletes nothing if Starling was installed in ${place} while its plan waited`, async (t) => {
      const cluster = empty({ objects: [objectOf('Namespace', 'starling'), keys], countsTemporary: true })
      cluster.intercept = (line) => {
        if (line === 'kubectl get secret starling-psk') cluster.objects.push(added)
      }
      assert.match(await run(t, cluster, purge, 1), /ALREADY_INSTALLED/)
      assert.deepEqual(cluster.changes, [])
    })

  it('names an offline node, fails, and continues later with the same facts', async (t) => {
    const values = { trust: { existingSecret: 'starling-authority' } }
    const cluster = inOwnNamespace({ revisions: [{ version, values }] })
    setReady(cluster, 'b', 'Unknown')
    cluster.crashing.set('starling-cleanup-b', 'always')
    assert.match(
      await run(t, cluster, `${purge} --namespace=starling`, 1),
      /b: .*not ready.*uninstall --purge again/,
    )
    const footprint = { socket: hostPaths.socket, certsDir: hostPaths.certsDir, dataDir: '/var/lib/starling' }
    assert.partialDeepStrictEqual(storedFootprint(cleanupIn(cluster)), { ...footprint, purges: true })
    assert.deepEqual(cluster.names('Pod'), [])
    assert.match(await run(t, cluster, 'uninstall', 2), /--purge/)

    setReady(cluster, 'b', 'True')
    cluster.crashing.clear()
    cluster.commands.length = 0
    await run(t, cluster, purge)
    assert.deepEqual(cluster.commands, onBoth('installer clean-node (0)'))
    assert.deepEqual(namesIn(cluster), [...bare, 'starling-authority', 'starling'])
  })

  it('names an offline node that gets no pod', async (t) => {
    const cluster = inOwnNamespace({ objects: [objectOf('Node', 'c')] })
    assert.match(await run(t, cluster, purge, 1), /c: .*not ready/)
  })

  for (const [title, setup, options, exitCode] of [
    ['beside another installation', { objects: [otherAgent] }, '', 1],
    ['beside another installation, and reports it in a dry run', { objects: [otherAgent] }, ' --dry-run', 1],
    [
      'beside an installation of the same name in another namespace',
      { objects: [{ ...otherAgent, metadata: { ...otherAgent.metadata, name: agent.metadata.name } }] },
      '',
      1,
    ],
    [
      'beside another release in its namespace',
      { objects: [{ ...agent, metadata: { ...agent.metadata, name: 'pool' } }] },
      '',
      1,
    ],
    ['if other installations are unknown', { isNamespaced: true }, '', 1],
    ['without the permission for cluster-scoped objects', { denied: 'clusterroles' }, '', 1],
    ['with values that contradict the release', {}, ' --set dataDir="/other"', 2],
  ] as const)
    it(`changes nothing ${title}`, async (t) => {
      const cluster = inOwnNamespace({ ...setup, countsTemporary: true })
      await run(t, cluster, purge + options, exitCode)
      assert.deepEqual([cluster.changes, cluster.names('Secret').includes(keys.metadata.name)], [[], true])
    })
})

describe('after the deletion of the namespace, uninstall', () => {
  const others = clusterObjectsOf('my-starling')
  const deleted = (setup: Setup = {}) =>
    empty({ ...setup, objects: [...clusterObjectsOf('starling'), ...others, ...(setup.objects ?? [])] })
  const remaining = [...bare, ...others.map(({ metadata }) => metadata.name)]

  it('cleans the nodes, and deletes only its own cluster-scoped objects and its temporary namespace', async (t) => {
    const cluster = deleted()
    await run(t, cluster, 'uninstall')
    assert.deepEqual(
      [namesIn(cluster), cluster.commands.slice(-2)],
      [remaining, onBoth('installer clean-node (0)')],
    )
  })

  it('purges nothing, and continues after a failure', async (t) => {
    const cluster = deleted()
    cluster.crashing.set('starling-cleanup-b', 'always')
    await run(t, cluster, 'uninstall', 1)
    assert.equal(storedFootprint(cleanupIn(cluster))?.purges, false)
    cluster.crashing.clear()
    await run(t, cluster, 'uninstall')
    assert.deepEqual(namesIn(cluster), remaining)
  })

  it('leaves no namespace if it cannot inspect the nodes', async (t) => {
    const cluster = deleted()
    failAt(cluster, /kubectl logs/)
    await run(t, cluster, 'uninstall', 1)
    assert.deepEqual([cluster.names('Namespace'), cluster.names('ClusterRole').length], [['kube-system'], 2])
  })

  for (const [title, setup] of Object.entries({
    'while Starling runs in another namespace': { objects: [otherAgent] },
    'if that is unknown': { isNamespaced: true },
  }))
    it(`changes nothing ${title}`, async (t) => {
      const cluster = deleted({ ...setup, countsTemporary: true })
      assert.doesNotMatch(await run(t, cluster, 'uninstall', 1), /without --purge/)
      assert.deepEqual([cluster.changes, cluster.names('ClusterRole').length], [[], 2])
    })

  it('starts no pod on a cluster without remains', async (t) => {
    const cluster = empty({ objects: others, countsTemporary: true })
    await run(t, cluster, 'uninstall')
    assert.deepEqual([cluster.changes, namesIn(cluster)], [[], remaining])
  })
})
