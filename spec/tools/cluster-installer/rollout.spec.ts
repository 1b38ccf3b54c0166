import assert from 'node:assert/strict'
import { it } from 'node:test'
import { readNode } from '../../../lib/tools/cluster-installer/plan/distribution.ts'
import type { DaemonSetObject, PodObject } from '../../../lib/tools/cluster-installer/plan/objects.ts'
import { restartFindings } from '../../../lib/tools/cluster-installer/plan/restarts.ts'
import { rolloutState } from '../../../lib/tools/cluster-installer/plan/rollout.ts'
import { recurringSandboxErrors } from '../../../lib/tools/cluster-installer/wait-for-pods.ts'

const daemonSet = (desiredNumberScheduled: number, observedGeneration = 2) =>
  ({
    metadata: { uid: 'own', generation: 2 },
    spec: {},
    status: { desiredNumberScheduled, observedGeneration },
  }) as DaemonSetObject
const pod = (nodeName: string, status: object, revision = 'new', uid = 'own') =>
  ({
    metadata: {
      name: nodeName,
      ownerReferences: [{ uid }],
      labels: { 'controller-revision-hash': revision },
    },
    spec: { nodeName },
    status,
  }) as unknown as PodObject
const ready = { conditions: [{ type: 'Ready', status: 'True' }] }
const waiting = (reason: string, lastState = {}) => ({
  initContainerStatuses: [{ state: { waiting: { reason } }, lastState }],
})

it('a rollout waits for outdated and starting pods, reports failing ones, and skips dead nodes', () => {
  const pods = [
    pod('good', ready),
    pod('old', ready, 'old'),
    pod('old and failing', waiting('ImagePullBackOff'), 'old'),
    pod('starting', waiting('PodInitializing')),
    pod('no image', waiting('ImagePullBackOff')),
    pod('crashing', waiting('CrashLoopBackOff', { terminated: { exitCode: 1 } })),
    pod('dead', {}),
    pod('of an earlier run', ready, 'new', 'other'),
  ]
  const state = rolloutState(daemonSet(7), pods, [readNode({ metadata: { name: 'dead' } })], 'new')
  assert.deepEqual(
    [state.ready, state.skipped].map((list) => list.map(({ node }) => node)),
    [['good'], ['dead']],
  )
  assert.deepEqual(
    state.pending.map(({ problem }) => problem?.code),
    [undefined, undefined, undefined, 'IMAGE_UNAVAILABLE', 'POD_FAILED'],
  )
  assert.equal(state.lacksPods, false)
})

it('a rollout is incomplete until the controller has seen the change and created every pod', () => {
  for (const incomplete of [daemonSet(2), daemonSet(1, 1)])
    assert.equal(rolloutState(incomplete, [pod('good', ready)], [], 'new').lacksPods, true)
})

it('a rollout does not wait for a rejected pod, its replacement, a virtual node or an excused one', () => {
  const rejected = { phase: 'Failed', reason: 'Evicted', message: 'The node had condition: [DiskPressure].' }
  const pods = [
    pod('full disk', {}),
    pod('full disk', rejected),
    pod('recovered', rejected),
    pod('recovered', ready),
    pod('fargate', {}),
    pod('excused', {}),
  ]
  const labels = { 'eks.amazonaws.com/compute-type': 'fargate' }
  const nodes = [readNode({ metadata: { name: 'fargate', labels } })]
  const state = rolloutState(daemonSet(4), pods, nodes, 'new', ['excused'])
  assert.deepEqual(
    [state.ready, state.skipped, state.pending].map((list) => list.map(({ node }) => node)),
    [['recovered'], ['full disk', 'excused'], []],
  )
  assert.equal(rolloutState(daemonSet(5), pods, nodes, 'new').lacksPods, true)
})

it('a sandbox counts as failing only while its error recurs', () => {
  const event = (name: string, count: number, reason = 'FailedCreatePodSandBox') => ({
    involvedObject: { name, uid: name },
    reason,
    count,
    message: '',
    lastTimestamp: null,
  })
  const earlier = [event('stuck', 2), event('recovered', 2)]
  const later = [
    event('stuck', 3),
    event('recovered', 2),
    event('once', 1),
    event('waiting', 9, 'FailedMount'),
  ]
  assert.deepEqual([...recurringSandboxErrors(earlier, later).keys()], ['stuck'])
})

it('reports each new restart with its cause', () => {
  const restarted = (uid: string, terminated = {}) =>
    ({
      metadata: { uid },
      spec: { nodeName: uid, containers: [{ livenessProbe: { failureThreshold: 6 } }] },
      status: { containerStatuses: [{ name: 'starling', restartCount: 1, lastState: { terminated } }] },
    }) as unknown as PodObject
  const kills = ['probe', 'crash'].map((uid) => ({
    involvedObject: { name: uid, uid },
    reason: 'Killing',
    message: 'Container starling failed liveness probe, will be restarted',
    lastTimestamp: '2026-01-01T00:00:00Z',
  }))
  const earlier = [restarted('earlier')]
  const pods = [
    restarted('probe', { exitCode: 137, startedAt: '2026-01-01T00:01:00Z' }),
    restarted('memory', { reason: 'OOMKilled' }),
    restarted('crash', { exitCode: 7, startedAt: '2026-01-01T00:01:00Z' }),
  ]
  assert.deepEqual(
    restartFindings(earlier, [...earlier, ...pods], kills).map(({ node, detail }) => [
      node,
      /\w+Probe\S+|limits\.memory|7/.exec(detail)?.[0],
    ]),
    [
      ['probe', 'livenessProbe.failureThreshold=30'],
      ['memory', 'limits.memory'],
      ['crash', '7'],
    ],
  )
})
