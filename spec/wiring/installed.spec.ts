// The commands of `kubectl starling` that restore or remove a release.

import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { version } from '../../lib/base/system/version.ts'
import { changes } from './harness/features.ts'
import { agents, installed, nodes, onBoth, patchOff, pause, releaseOf, run } from './harness/installer.ts'

it('kubectl starling uninstall fails while the agents keep running', async (t) => {
  const cluster = installed()
  const pods = cluster.kubectl(['get', 'pods'])
  cluster.intercept = (line) => (line === 'kubectl get pods' ? pods : undefined)
  assert.match(await run(t, cluster, 'uninstall --timeout=20ms', 1), /a, b: .*\[POD_FAILED\]/)
})

it("a task gets the agents' priority, with a quota that ends with it", async (t) => {
  const cluster = installed()
  cluster.crashing.set('starling-cleanup-b', 'always')
  await run(t, cluster, 'uninstall', 1)
  const [name, priorityClassName] = ['starling-cleanup', 'system-node-critical']
  const scope = { scopeName: 'PriorityClass', operator: 'In', values: [priorityClassName] }
  assert.partialDeepStrictEqual(cluster.objects.slice(-2), [
    { kind: 'DaemonSet', spec: { template: { spec: { priorityClassName } } } },
    {
      apiVersion: 'v1',
      kind: 'ResourceQuota',
      metadata: { ownerReferences: [{ apiVersion: 'apps/v1', kind: 'DaemonSet', name, uid: name }] },
      spec: { hard: { pods: '1M' }, scopeSelector: { matchExpressions: [scope] } },
    },
  ])
})

changes(
  'kubectl starling rollback',
  'restores the earlier version with its values, and neither starts nor ends a pause',
  async (t) => {
    for (const paused of [false, true]) {
      const revisions = [
        { version: '0.16.0', values: { shareLatest: true } },
        { version: '99.0.0', values: { paused } },
      ]
      const cluster = installed({ revisions })
      assert.match(await run(t, cluster, 'rollback'), /shareLatest/)
      const { version: restored, values, description } = releaseOf(cluster) ?? {}
      assert.deepEqual([restored, values?.shareLatest, description], ['0.16.0', true, 'Rollback to 1'])
      assert.deepEqual(cluster.names('Pod'), paused ? [] : agents)
    }
  },
)

describe('kubectl starling rollback', () => {
  it('selects a version with --to, and fails if its pods crash', async (t) => {
    const cluster = installed({
      revisions: ['0.16.0', '0.17.0', '99.0.0'].map((one) => ({ version: one, values: {} })),
    })
    cluster.crashing.set('starling-a', 'always')
    await run(t, cluster, 'rollback --to=0.16.0', 1)
    assert.equal(releaseOf(cluster)?.version, '0.16.0')
  })

  it('refuses a version before 0.16.0, also during a pause', async (t) => {
    const cluster = installed({ revisions: ['0.15.0', version].map((one) => ({ version: one, values: {} })) })
    pause(cluster)
    for (const command of ['rollback', 'rollback --to=0.15.0'])
      assert.match(await run(t, cluster, command, 1), /0\.15\.0.*0\.16\.0/)
    assert.equal(cluster.helm.history().length, 2)
  })

  it("warns if the earlier revision's values protect and keep no image, and check no tag", async (t) => {
    const planFor = (values: Record<string, unknown>) => {
      const defaults = { private: '', resolveTags: '', keepUsed: { enabled: true } }
      const revisions = [
        { version: '0.16.0', values, defaults },
        { version: '99.0.0', values: { private: 'credentials', resolveTags: 'current' }, defaults },
      ]
      return run(t, installed({ revisions }), 'rollback --dry-run')
    }
    assert.match(
      await planFor({ private: [], resolveTags: true, keepUsed: { enabled: false } }),
      /without keepUsed.*without private.*without resolveTags/s,
    )
    assert.doesNotMatch(await planFor({}), /without (keepUsed|private|resolveTags)/)
  })

  it('keeps a pause that a patch or the command has started', async (t) => {
    for (const start of [patchOff, pause]) {
      const cluster = installed()
      start(cluster)
      await run(t, cluster, 'rollback')
      assert.deepEqual(cluster.names('Pod'), [])
    }
  })
})

changes(
  'kubectl starling uninstall',
  'stops the agents, then cleans each node, and leaves only the namespace',
  async (t) => {
    const cluster = installed({ countsTemporary: true })
    assert.match(await run(t, cluster, 'uninstall'), /registry.test\/imported:1/)
    assert.deepEqual(cluster.commands, onBoth('cleanup --certs-d (0)'))
    assert.ok(cluster.changes.includes('ResourceQuota starling-cleanup-1'))
    assert.deepEqual(
      cluster.objects.map(({ metadata }) => metadata.name),
      ['kube-system', ...nodes, 'starling'],
    )
  },
)

it('kubectl starling uninstall fails while a node is not cleaned, and continues in the next run', async (t) => {
  const cluster = installed()
  cluster.crashing.set('starling-cleanup-b', 'always')
  assert.match(await run(t, cluster, 'uninstall', 1), /b: .*\[POD_FAILED\]/)
  assert.deepEqual(cluster.names('DaemonSet'), ['starling-cleanup'])
  cluster.crashing.set('starling-cleanup-b', 'until deleted')
  await run(t, cluster, 'uninstall')
  assert.deepEqual(cluster.names('DaemonSet'), [])
})

for (const command of ['install', 'uninstall', 'rollback'])
  it(`kubectl starling ${command} changes nothing without its permissions`, async (t) => {
    const cluster = installed({ denied: 'daemonsets', countsTemporary: true })
    assert.match(await run(t, cluster, command, 1), /\[PERMISSION_MISSING\]/)
    assert.deepEqual(cluster.changes, [])
  })
