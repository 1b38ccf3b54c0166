import assert from 'node:assert/strict'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { it } from 'node:test'
import { writeChart } from '../../../lib/tools/cluster-installer/helm-records.ts'
import { manualChanges } from '../../../lib/tools/cluster-installer/plan/manual-changes.ts'
import type { DaemonSetObject } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import {
  isPaused,
  pausedLabel,
  pausedValues,
  resumedValues,
} from '../../../lib/tools/cluster-installer/plan/paused.ts'
import { podEffect } from '../../../lib/tools/cluster-installer/plan/pod-effect.ts'
import {
  cleanupDaemonSet,
  inspectionDaemonSet,
  withSelectorOf,
} from '../../../lib/tools/cluster-installer/plan/task-pods.ts'
import type { ChartValues } from '../../../lib/tools/cluster-installer/plan/values.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const pool = { pool: 'a' }
const fields = { 'f:nodeSelector': {}, 'f:containers': { 'k:{"name":"starling"}': { 'f:image': {} } } }
const managedFields = [
  { manager: 'helm' },
  { manager: 'kubectl-patch', fieldsV1: { 'f:spec': { 'f:template': { 'f:spec': fields } } } },
]

function agentWith(selector = {}, image = 'node'): DaemonSetObject {
  const spec = {
    nodeSelector: { ...pool, ...selector },
    containers: [{ name: 'starling', image }],
    volumes: [{ name: 'data', hostPath: { path: '/data' } }],
  } as const
  return {
    apiVersion: 'apps/v1',
    kind: 'DaemonSet',
    metadata: { name: 'starling', annotations: { 'starling/pin-socket': '/run/socket' }, managedFields },
    spec: { template: { metadata: {}, spec } },
  }
}
const running = agentWith()
const paused = agentWith({ [pausedLabel]: 'true' })
const changed = agentWith({}, 'other')
const selectorOf = (task: DaemonSetObject | undefined) => task?.spec.template.spec.nodeSelector

it('moves a pause from the node selector to its value, and leaves no trace of it', () => {
  for (const values of [{}, { nodeSelector: pool }] as ChartValues[]) {
    const bySelector = { nodeSelector: { ...values.nodeSelector, [pausedLabel]: 'true' } }
    const byValue = pausedValues(bySelector)
    assert.deepEqual([isPaused(bySelector), byValue], [true, { ...values, paused: true }])
    assert.deepEqual([bySelector, byValue].map(resumedValues), [values, values])
  }
})

it("runs the installer's own pods on the nodes of a paused release", () => {
  const waiting = { ...pool, [pausedLabel]: 'true' }
  assert.deepEqual(
    selectorOf(inspectionDaemonSet(paused, { paths: {}, managesHosts: true, ports: [] })),
    pool,
  )
  assert.deepEqual(selectorOf(cleanupDaemonSet(paused)), waiting)
  assert.deepEqual(
    selectorOf(cleanupDaemonSet(withSelectorOf(agentWith(pool), agentWith({ any: 'patch' })))),
    waiting,
  )
})

it('warns only about manual changes that the plan would override', () => {
  const counts = [running, paused, changed, agentWith({ any: 'patch' })].map(
    (agent) => manualChanges(agent, running).length,
  )
  assert.deepEqual(counts, [0, 0, 1, 1])
  assert.deepEqual(manualChanges(changed, changed), [])
})

it('predicts the effect of a plan on the pods', () => {
  const onDelete = { ...changed, spec: { ...changed.spec, updateStrategy: { type: 'OnDelete' } } }
  for (const [live, planned, expected] of [
    [running, running, 'keep running'],
    [running, changed, 'restart'],
    [changed, running, 'restart'],
    [running, onDelete, 'restart on deletion'],
    [running, paused, 'stop'],
    [paused, paused, 'stay paused'],
    [paused, running, 'start'],
    [undefined, running, 'start'],
  ] as const)
    assert.equal(podEffect(live, running, planned), expected)
})

it("writes a stored chart's files only into its directory", async () => {
  await using dir = await tempFolder('chart')
  const files = [{ name: '../outside', data: '' }]
  await writeChart(join(dir.path, 'chart'), {
    metadata: { appVersion: '1' },
    values: {},
    schema: null,
    templates: null,
    files,
  })
  assert.deepEqual(await readdir(dir.path), ['chart'])
})
