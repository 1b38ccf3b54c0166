// The steps of `kubectl starling install`, from its command line to the state of the cluster.

import assert from 'node:assert/strict'
import { globSync } from 'node:fs'
import { readdir, readFile, writeFile } from 'node:fs/promises'
import { describe, it } from 'node:test'
import { version } from '../../lib/base/system/version.ts'
import { fakeDigest } from '../support/fake-cluster.ts'
import { render } from '../tools/guards/fake-helm.ts'
import { agentWith, objectOf } from '../tools/guards/fake-objects.ts'
import { scratchDir } from '../tools/guards/scene.ts'
import { changes } from './harness/features.ts'
import {
  agents,
  empty,
  failAt,
  installed,
  interruptAt,
  onBoth,
  patchOff,
  patchPods,
  pause,
  releaseOf,
  run,
} from './harness/installer.ts'

changes(
  'kubectl starling install',
  'inspects the nodes, starts the agents, and verifies a transfer',
  async (t) => {
    const cluster = empty({ problems: ['DISK_LOW'] })
    const output = await run(t, cluster, 'install --set=retainLayers=false')
    assert.deepEqual(cluster.commands, [
      ...onBoth('installer inspect (0)'),
      'a: installer add-test-image',
      'b: installer pull-test-image digest',
      'a: installer remove-test-image',
    ])
    assert.deepEqual(cluster.names('Pod'), agents)
    assert.deepEqual(cluster.changes, ['helm upgrade', 'annotate starling/config-revision=latest'])
    const { retainLayers, program } = releaseOf(cluster)?.values ?? {}
    assert.equal(retainLayers, false)
    assert.deepEqual(cluster.names('ConfigMap'), [`starling-program-${program?.digest?.slice(0, 16)}-0`])
    const namespace = cluster.objects.find(({ metadata }) => metadata.name === 'starling')
    assert.equal(namespace?.metadata.labels?.['pod-security.kubernetes.io/enforce'], 'privileged')
    assert.match(output, /WARNING: from the notes.*\[DISK_LOW\]/s)
  },
)

describe('kubectl starling install', () => {
  it("keeps a release's values and the programs in its history, and deletes other programs", async (t) => {
    const values = { shareLatest: true, program: { digest: 'earlier' } }
    const objects = [objectOf('ConfigMap', 'starling-program-earlier-0', 'starling-program')]
    const cluster = installed({ revisions: [{ version: '0.16.0', values }], objects })
    await run(t, cluster, 'install')
    assert.deepEqual([releaseOf(cluster)?.version, releaseOf(cluster)?.values.shareLatest], [version, true])
    assert.deepEqual(
      cluster.names('ConfigMap').filter((name) => /earlier|other/.test(name)),
      ['starling-program-earlier-0'],
    )
    assert.ok(
      ['--reset-values', '--force-conflicts', '--history-max=0'].every((flag) =>
        cluster.helm.upgradeArgs.includes(flag),
      ),
    )
  })

  it('changes nothing while pods before 0.16.0 run, and upgrades them during a pause', async (t) => {
    const cluster = installed({ revisions: [{ version: '0.15.0', values: {} }], countsTemporary: true })
    const before = structuredClone(cluster.objects)
    assert.match(
      await run(t, cluster, 'install', 1),
      /starling pause.*starling resume.*\[UPGRADE_NEEDS_PAUSE\]/,
    )
    assert.deepEqual([cluster.objects, cluster.changes], [before, []])
    assert.match(await run(t, cluster, 'install --dry-run'), /\[UPGRADE_NEEDS_PAUSE\].*plan:/s)
    pause(cluster)
    await run(t, cluster, 'install')
    assert.deepEqual([releaseOf(cluster)?.version, cluster.names('Pod')], [version, []])
  })

  it('is not stopped by an old pod that remains on a dead node', async (t) => {
    const cluster = installed({ revisions: [{ version: '0.15.0', values: {} }] })
    const [pod] = JSON.parse(cluster.kubectl(['get', 'pods'])).items
    pause(cluster)
    cluster.objects.push({ ...pod, metadata: { ...pod.metadata, deletionTimestamp: '2027-01-01T00:00:00Z' } })
    Object(cluster.objects.find(({ metadata }) => metadata.name === pod.spec.nodeName)).status.conditions = []
    await run(t, cluster, 'install')
  })

  it('plans the new defaults for which the release has no value', async (t) => {
    const defaults = { private: '', resolveTags: '', hostCAs: false, keepUsed: { enabled: false } }
    const cluster = installed({ revisions: [{ version: '0.16.0', values: { hostCAs: false }, defaults }] })
    const output = await run(t, cluster, 'install --set=resolveTags=false')
    const adopted = /^new defaults:(.*?)^\S/ms.exec(output)?.[1]?.match(/\S+: .*/g)
    assert.deepEqual(adopted, ['keepUsed.enabled: false → true', 'private: not set → "credentials"'])
  })

  it('plans each permission that the pods gain or lose', async (t) => {
    const cluster = installed()
    const agent = render({})
    Object.assign(agent.spec.template.spec, { serviceAccountName: 'agent' })
    const role = (kind: string, name: string, ...grants: string[]) => [
      objectOf(kind, name, name, {
        rules: grants
          .map((one) => one.split(' '))
          .map(([verb, resource]) => ({ verbs: [verb], resources: [resource] })),
      }),
      objectOf(`${kind}Binding`, name, name, { roleRef: { kind, name }, subjects: [{ name }] }),
    ]
    const manifests = (...roles: object[][]) =>
      [agent, ...roles.flat()].map((one) => JSON.stringify(one)).join('\n---\n')
    const before = manifests(
      role('ClusterRole', 'agent', 'list pods'),
      role('Role', 'agent', 'list endpoints'),
    )
    const after = manifests(
      role('ClusterRole', 'agent', 'list pods', 'get namespaces'),
      role('Role', 'keys', 'create secrets'),
    )
    cluster.intercept = (line) =>
      line.startsWith('helm get manifest')
        ? before
        : line.startsWith('helm template starling ')
          ? after
          : undefined
    assert.match(
      await run(t, cluster, 'install'),
      /^permissions: +added: get namespaces in the cluster\n +removed: list endpoints in the namespace\n\S/m,
    )
    assert.doesNotMatch(await run(t, installed(), 'install'), /^permissions:/m)
  })

  it('names a removed setting before it changes anything, and deletes it with the option that it prints', async (t) => {
    const values = { config: { transfer: { mode: 'proxy', metered: true } } }
    const cluster = installed({ revisions: [{ version: '0.16.0', values }], countsTemporary: true })
    const [, option] = /--set (\S+=null)/.exec(await run(t, cluster, 'install', 2)) ?? []
    assert.deepEqual(cluster.changes, [])
    await run(t, cluster, `install --set=${option}`)
    assert.deepEqual(releaseOf(cluster)?.values.config, { transfer: { metered: true } })
  })

  it("prints the operator's steps before the plan, and only those if it must stop", async (t) => {
    const containerdEdits = [{ file: '/etc/containerd/config.toml', isNew: true, lines: ['version = 3'] }]
    const inspection = { containerdEdits, takenPorts: ['TCP 5001'] }
    const stopped = await run(t, empty({ inspection }), 'install --dry-run', 1)
    assert.match(stopped, /version = 3.*\[PORT_UNAVAILABLE\]/s)
    assert.doesNotMatch(stopped, /plan:|kept images:|Helm values/)
    const manual = '--set=containerd.manageHosts=false --set=ports.plain=5004'
    const applied = await run(t, installed({ inspection: { containerdEdits } }), `install ${manual}`)
    assert.match(applied, /version = 3.*127\.0\.0\.1:5004.*^plan:.*^ports:.*^changes:.*^kept images:/ms)
  })

  it('warns about a skipped node before the plan', async (t) => {
    const cluster = empty()
    cluster.crashing.set('starling-inspect-b', 'always')
    assert.match(await run(t, cluster, 'install --dry-run'), /^warning: b: skipped.*plan:/ms)
  })

  it('limits the history itself', async (t) => {
    const cluster = installed({ revisions: Array(12).fill({ version, values: {} }) })
    await run(t, cluster, 'install')
    assert.equal(cluster.helm.history().length, 10)
  })

  it('discards an abandoned revision, but waits for a recent one', async (t) => {
    for (const [ageMs, exitCode] of [
      [600_000, 0],
      [0, 1],
    ] as const) {
      const pending = {
        version,
        values: {},
        status: 'pending-upgrade',
        updated: new Date(Date.now() - ageMs).toISOString(),
      }
      const cluster = installed({ revisions: [{ version, values: {} }, pending] })
      await run(t, cluster, 'install', exitCode)
      assert.equal(releaseOf(cluster)?.status, exitCode === 0 ? 'deployed' : 'pending-upgrade')
    }
  })

  it('restarts a crashed pod, and fails if it crashes again', async (t) => {
    for (const [until, exitCode] of [
      ['until deleted', 0],
      ['always', 1],
    ] as const) {
      const cluster = installed()
      cluster.crashing.set('starling-b', until)
      assert.equal(
        /b: .*\[POD_FAILED\]|INSTALL_FAILED.*b: /.test(await run(t, cluster, 'install', exitCode)),
        exitCode === 1,
      )
    }
  })

  it('reports a restart during the rollout', async (t) => {
    const cluster = empty()
    cluster.crashing.set('starling-b', 'always')
    assert.match(await run(t, cluster, 'install', 1), /b: .*\[POD_RESTARTED\]/)
  })

  it('fails if a node reports an error', async (t) => {
    assert.match(
      await run(t, empty({ problems: ['STORE_UNAVAILABLE'], severity: 'error' }), 'install', 1),
      /a, b: .*\[STORE_UNAVAILABLE\]/,
    )
  })

  it('removes the test image after a failed or interrupted transfer', async (t) => {
    for (const [disturb, exitCode] of [
      [failAt, 1],
      [interruptAt, 130],
    ] as const) {
      const cluster = empty()
      disturb(cluster, /pull-test-image/)
      assert.equal(
        (await run(t, cluster, 'install', exitCode)).includes('[TRANSFER_FAILED]'),
        disturb === failAt,
      )
      assert.equal(cluster.commands.at(-1), 'a: installer remove-test-image')
    }
  })

  it('only delivers the settings if no registry is shared', async (t) => {
    const cluster = installed()
    await run(t, cluster, 'install --set=mirrors=null')
    assert.deepEqual(
      [cluster.commands, cluster.changes.at(-1)],
      [onBoth('installer inspect (2)'), 'annotate starling/config-revision=latest'],
    )
  })

  it('points to repair if it retains layers and an image in use lacks some', async (t) => {
    const workload = objectOf('Pod', 'app', 'app', {
      spec: { nodeName: 'a', containers: [{ name: 'app', image: 'app' }] },
      status: { containerStatuses: [{ name: 'app', imageID: fakeDigest('app') }] },
    })
    for (const isOn of [true, false]) {
      const output = await run(t, installed({ objects: [workload] }), `install --set=retainLayers=${isOn}`)
      assert.equal(output.includes('kubectl starling repair'), isOn)
    }
  })

  it('leaves nothing behind if it is interrupted during the inspection', async (t) => {
    for (const cluster of [empty(), installed()]) {
      const before = structuredClone(cluster.objects)
      interruptAt(cluster, /logs/)
      await run(t, cluster, 'install', 130)
      assert.deepEqual(cluster.objects, before)
    }
  })

  it('replaces the temporary pods of an interrupted run', async (t) => {
    const objects = ['starling-inspect', 'starling-cleanup'].map((name) =>
      objectOf('DaemonSet', name, name, { spec: agentWith({ any: 'label' }).spec }),
    )
    const cluster = installed({ objects })
    await run(t, cluster, 'install')
    assert.deepEqual(cluster.names('DaemonSet'), ['starling'])
  })

  it('skips a node whose inspection fails, and fails if all do', async (t) => {
    const cluster = empty()
    failAt(cluster, /logs/)
    assert.match(await run(t, cluster, 'install', 1), /a, b: .*\[POD_FAILED\]/)
    assert.deepEqual(cluster.changes, [])
    failAt(cluster, /logs starling-inspect-b/)
    assert.match(await run(t, cluster, 'install'), /b: .*\[POD_FAILED\]/)
    assert.deepEqual(releaseOf(cluster)?.values.skippedNodes, ['b'])
  })

  it('takes a port that a node uses for a conflict, unless Starling itself uses it', async (t) => {
    const inspection = { takenPorts: ['TCP 5001'] }
    assert.match(await run(t, empty({ inspection }), 'install', 1), /\[PORT_UNAVAILABLE\]/)
    await run(t, installed({ inspection }), 'install')
  })

  it('keeps a pause, also one that a patch has started', async (t) => {
    for (const cluster of [installed({ isPaused: true }), installed()]) {
      if (cluster.names('Pod').length > 0) patchOff(cluster)
      await run(t, cluster, 'install')
      assert.deepEqual([cluster.names('Pod'), releaseOf(cluster)?.values.paused], [[], true])
    }
  })

  it("keeps the command's pause out of the values, and ends it only with an explicit value", async (t) => {
    const cluster = installed()
    pause(cluster)
    assert.match(await run(t, cluster, 'install'), /^pods: .*kubectl starling resume/m)
    assert.deepEqual([cluster.names('Pod'), releaseOf(cluster)?.values.paused], [[], undefined])
    const copy = `${await scratchDir(t)}/values.json`
    await writeFile(copy, '{"paused": false}')
    await run(t, cluster, `install --values=${copy}`)
    assert.deepEqual(cluster.names('Pod'), [])
    await run(t, cluster, 'install --set=paused=false')
    assert.deepEqual(cluster.names('Pod'), agents)
  })

  it('does not repeat a pause of the values that the command has ended', async (t) => {
    const cluster = installed({ isPaused: true })
    patchPods(cluster, { nodeSelector: { 'starling/paused': null } })
    await run(t, cluster, 'install')
    assert.deepEqual([cluster.names('Pod'), releaseOf(cluster)?.values.paused], [agents, undefined])
  })

  it('plans and finishes a pause that a value starts, and shows its warnings', async (t) => {
    const cluster = installed()
    const output = await run(t, cluster, 'install --set=paused=true')
    assert.match(output, /warning: .* the imports registry\.test\/imported:1.*Starling is paused/s)
    assert.deepEqual(cluster.commands.slice(2), onBoth('installer withdraw (0)'))
  })

  it('only writes a directory with --output-dir, and warns of a Helm release', async (t) => {
    for (const cluster of [empty(), installed()]) {
      const [dir, before] = [await scratchDir(t), structuredClone(cluster.objects)]
      const output = await run(t, cluster, `install --output-dir=${dir}`)
      const texts = await Promise.all(globSync(`${dir}/**/*.yaml`).map((file) => readFile(file, 'utf8')))
      const kinds = ['ConfigMap', 'DaemonSet'].filter((kind) =>
        texts.some((text) => new RegExp(`^kind: "?${kind}`, 'm').test(text)),
      )
      assert.deepEqual([kinds, cluster.objects], [['ConfigMap', 'DaemonSet'], before])
      assert.equal(output.includes('[ALREADY_INSTALLED]'), releaseOf(cluster) !== undefined)
    }
  })

  it('writes no credentials to a directory', async (t) => {
    const dir = await scratchDir(t)
    await run(t, empty(), `install --output-dir=${dir} --set=registryConfigs.hub.auth.password="secret"`, 2)
    assert.deepEqual(await readdir(dir), [])
  })
})
