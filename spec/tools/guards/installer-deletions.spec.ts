import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { nameLabel } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { FakeKubernetes, onCluster, type Setup } from './fake-kubernetes.ts'
import { agentWith, objectOf } from './fake-objects.ts'
import { typeAtPrompts } from './scene.ts'

const agent = agentWith()
const namespace = objectOf('Namespace', 'starling')

describe('a run that applies no release', () => {
  const existing = [
    namespace,
    objectOf('Secret', 'starling-authority'),
    objectOf('ConfigMap', 'starling-program-other-0', 'starling-program'),
  ]

  for (const [cluster, objects] of Object.entries({
    'an existing namespace and its objects': existing,
    'a cluster without the namespace': [],
  }))
    for (const [title, setup, options, exitCode] of [
      ['a dry run', {}, ['--dry-run'], 0],
      ['a declined plan', {}, [], 1],
      ['writing a directory', { writesDirectory: true }, [], 0],
    ] as const)
      it(`leaves ${cluster} unchanged after ${title}`, async (t) => {
        typeAtPrompts(t, 'y\n')
        const { code, changes, output } = await onCluster('install', { ...setup, objects })(t, ...options)
        const ofObjects = changes.filter((change) => /^[A-Z]/.test(change))
        assert.deepEqual([code, ofObjects], [exitCode, []], output)
      })

  it('leaves its namespace and program to a release that another run has installed meanwhile', async (t) => {
    const { changes } = await onCluster('install', { isOvertaken: true })(t, '--yes', '--dry-run')
    assert.deepEqual(
      changes.map((change) => change.split(' ')[0]),
      ['Namespace', 'ConfigMap', 'Secret'],
    )
  })
})

for (const command of ['install', 'rollback'])
  it(`${command} does not revert values that another run has changed after the plan was made`, async (t) => {
    const cluster = new FakeKubernetes({ installedBy: 'helm' })
    const values = { bootEntry: false }
    let lists = 0
    cluster.intercept = (line) => {
      if (line === 'helm list' && ++lists === 2) cluster.helm.record({ version: '1.0.0', values })
      return undefined
    }
    const { code, output } = await cluster.run(t, command, '--yes')
    assert.deepEqual([code, cluster.helm.history().at(-1)?.values], [1, values], output)
  })

it('without a Helm release, uninstall deletes only a DaemonSet that comes from a directory', async (t) => {
  for (const isFromDirectory of [true, false]) {
    const metadata = {
      ...agent.metadata,
      annotations: { ...agent.metadata.annotations, 'starling/from-directory': String(isFromDirectory) },
    }
    const objects = [namespace, { ...agent, metadata }]
    const { code, changes, output } = await onCluster('uninstall', { objects })(t, '--yes')
    assert.deepEqual(
      [code === 0, changes.includes('DaemonSet starling')],
      [isFromDirectory, isFromDirectory],
      output,
    )
  }
})

describe('the remaining objects of a directory', () => {
  const labels = { [nameLabel]: 'starling' }
  const metadata = {
    name: 'mirror',
    labels,
    annotations: { 'kustomize.toolkit.fluxcd.io/substitute': 'disabled' },
  }
  const objectsFor = (account: string) => [
    namespace,
    objectOf('Service', 'of-another-tool', 'starling'),
    objectOf('Service', '', '', { metadata: { ...metadata, namespace: 'starling' } }),
    objectOf('ClusterRoleBinding', '', '', { metadata, subjects: [{ namespace: account }] }),
    objectOf('ValidatingAdmissionPolicy', '', '', { metadata }),
  ]
  const elsewhere = objectOf('DaemonSet', '', '', { metadata: { ...metadata, namespace: 'other' } })
  const cases: readonly (readonly [string, 'install' | 'uninstall', Setup, readonly string[]])[] = [
    [
      'are deleted by uninstall',
      'uninstall',
      { objects: objectsFor('starling') },
      ['Service', 'ClusterRoleBinding', 'ValidatingAdmissionPolicy'],
    ],
    [
      'are deleted by a first install',
      'install',
      { objects: objectsFor('gone') },
      ['Service', 'ClusterRoleBinding', 'ValidatingAdmissionPolicy'],
    ],
    ['stay during an upgrade', 'install', { installedBy: 'helm', objects: objectsFor('starling') }, []],
    [
      'stay if another namespace uses them',
      'uninstall',
      { installedBy: 'helm', objects: [...objectsFor('other'), elsewhere] },
      ['Service'],
    ],
    [
      'stay if other namespaces are unknown',
      'uninstall',
      { isNamespaced: true, objects: objectsFor('other') },
      ['Service'],
    ],
    [
      'stay if their bindings are unknown',
      'uninstall',
      { forbidden: 'clusterrolebindings', objects: objectsFor('other') },
      [],
    ],
  ]
  for (const [title, command, setup, kinds] of cases)
    it(title, async (t) => {
      const { code, changes, output } = await onCluster(command, setup)(t, '--yes')
      assert.equal(code, 0, output)
      const deleted = changes.filter((change) => /mirror|of-another-tool/.test(change))
      assert.deepEqual(
        deleted,
        kinds.map((kind) => `${kind} mirror`),
      )
    })
})
