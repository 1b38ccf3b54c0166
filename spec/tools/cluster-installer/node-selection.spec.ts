import assert from 'node:assert/strict'
import { mkdir, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { it } from 'node:test'
import { wrong } from '../../../lib/base/core/check-line.ts'
import { readNode } from '../../../lib/tools/cluster-installer/plan/distribution.ts'
import type {
  InstallFacts,
  InstallFinding,
  NodeInspection,
} from '../../../lib/tools/cluster-installer/plan/facts.ts'
import { planInstall } from '../../../lib/tools/cluster-installer/plan/plan.ts'
import { configFileOf } from '../../../lib/tools/cluster-installer/pod/inspect.ts'
import { readChart } from '../../../lib/tools/cluster-installer/release.ts'
import { tempFolder } from '../../support/temp-folder.ts'

const chart = await readChart()
const program = { digest: 'a'.repeat(64), parts: 2, version: '1.2.3' }
const healthy: NodeInspection = {
  version: program.version,
  paths: { socket: '/run/c.sock', contentPath: '/content', certsDir: '/certs.d' },
  isSocketMountShared: true,
  takenPorts: [],
  registries: [],
  caFiles: [],
  containerd: [],
}
const portTaken = { takenPorts: ['TCP 5002'] }
const discards = { containerd: [{ what: 'layers', ...wrong('LAYERS_DISCARDED', '') }] }

const node = (name: string, nodeInfo = {}, labels = {}) =>
  readNode({ metadata: { name, labels: { 'kubernetes.io/os': 'linux', ...labels } }, status: { nodeInfo } })
const codes = (findings: readonly InstallFinding[]) => findings.map(({ node, code }) => `${node} ${code}`)

function plan(inspected: Record<string, Partial<NodeInspection>>, facts: Partial<InstallFacts> = {}) {
  const inspections = new Map(Object.entries(inspected).map(([name, own]) => [name, { ...healthy, ...own }]))
  const base = {
    ...chart,
    program,
    given: {},
    release: undefined,
    nodes: [],
    ownPorts: new Map(),
    inspections,
  }
  const { values, excusedNodes, problems, warnings } = planInstall({ ...base, ...facts })
  return { skipped: values.skippedNodes, excusedNodes, problems: codes(problems), warnings: codes(warnings) }
}

it('skips the nodes that cannot run Starling before it starts a pod there, however many they are', () => {
  const nodes = [
    node('a'),
    node('fargate', {}, { 'eks.amazonaws.com/compute-type': 'fargate' }),
    node('pi', { architecture: 'arm' }),
    node('docker', { containerRuntimeVersion: 'docker://28' }),
    node('windows', { containerRuntimeVersion: 'docker://28' }, { 'kubernetes.io/os': 'windows' }),
  ]
  for (const inspected of [{}, { a: {} }])
    assert.deepEqual(plan(inspected, { nodes }), {
      skipped: ['docker', 'pi'],
      excusedNodes: [],
      problems: [],
      warnings: ['fargate NODE_SKIPPED', 'pi NODE_SKIPPED', 'docker RUNTIME_UNSUPPORTED'],
    })
  assert.deepEqual(plan({}, { nodes, given: { image: { repository: 'own' } } }).skipped, ['docker'])
})

it('skips the nodes with a problem, however many they are, and stops if none is left', () => {
  const failures = [{ code: 'IMAGE_UNAVAILABLE', node: 'z', detail: '' }] as const
  const { skipped, problems, warnings } = plan({ a: {}, b: {}, c: portTaken }, { failures })
  assert.deepEqual(
    [skipped, problems, warnings],
    [['c', 'z'], [], ['z IMAGE_UNAVAILABLE', 'c PORT_UNAVAILABLE']],
  )
  assert.deepEqual(plan({ a: {}, c: portTaken }, { failures }), {
    skipped,
    problems,
    warnings,
    excusedNodes: [],
  })
  assert.deepEqual(plan({ c: portTaken }, { failures }).problems, warnings)
})

it('never removes Starling from a node, and stops an upgrade that would break it', () => {
  const ownPorts = new Map([['b', [5001]]])
  const { skipped, excusedNodes, problems } = plan({ a: {}, b: discards }, { ownPorts })
  assert.deepEqual([skipped, excusedNodes, problems], [undefined, ['b'], []])
  assert.deepEqual(plan({ a: {}, b: portTaken }, { ownPorts }).problems, ['b PORT_UNAVAILABLE'])
})

it('skips a node whose pod has never started, instead of stopping the upgrade', () => {
  const failures = [{ code: 'IMAGE_UNAVAILABLE', node: 'b', detail: '' }] as const
  const facts = { failures, ownPorts: new Map([['b', [5001]]]) }
  assert.deepEqual(plan({ a: {} }, facts).problems, ['b IMAGE_UNAVAILABLE'])
  const { skipped, problems } = plan({ a: {} }, { ...facts, neverStarted: new Set(['b']) })
  assert.deepEqual([skipped, problems], [['b'], []])
})

it('inspects skipped nodes again, and keeps only those that exist and did not pass', () => {
  const release = {
    name: 'starling',
    version: '1.2.3',
    values: { skippedNodes: ['deleted', 'fixed', 'off'] },
  }
  const facts = { release, nodes: [node('fixed'), node('off')] }
  assert.equal(plan({}, facts).skipped, undefined)
  assert.deepEqual(plan({ fixed: {} }, facts).skipped, ['off'])
})

it("finds the standard configuration file of a containerd with K3s's paths, unless K3s has its own", async () => {
  await using host = await tempFolder('host')
  const find = () =>
    configFileOf(host.path, '/run/k3s/containerd/containerd.sock', '/data/agent/containerd/content')
  for (const file of ['/etc/containerd/config.toml', '/data/agent/etc/containerd/config.toml']) {
    await mkdir(dirname(join(host.path, file)), { recursive: true })
    await writeFile(join(host.path, file), '')
    assert.equal(find(), file)
  }
})
