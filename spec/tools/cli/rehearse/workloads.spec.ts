import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { eligibilityOf } from '../../../../lib/tools/cli/plugin/rehearse/plan/eligibility.ts'
import type {
  ListedNode,
  ListedObject,
  PodSpec,
} from '../../../../lib/tools/cli/plugin/rehearse/plan/objects.ts'
import { findWorkloads, titleOf } from '../../../../lib/tools/cli/plugin/rehearse/plan/workloads.ts'

const podOf = (image: string, more: object = {}): PodSpec => ({
  containers: [{ image, imagePullPolicy: 'IfNotPresent' }],
  ...more,
})
const templated = (image: string, more?: object) => ({ template: { spec: podOf(image, more) } })

function object(
  kind: string,
  name: string,
  spec: object,
  owner?: string,
  more: { metadata?: object; status?: object } = {},
) {
  const ownerReferences = owner === undefined ? [] : [{ kind: 'Any', uid: owner, controller: true }]
  return {
    kind,
    spec,
    ...more,
    metadata: { namespace: 'shop', name, uid: name, ownerReferences, ...more.metadata },
  } as ListedObject
}

const only = (...objects: ListedObject[]) => findWorkloads(objects, undefined)[0] ?? assert.fail()

describe('the workloads of a rehearsal', () => {
  it('include idle controllers and pods without a listed controller, but nothing that has ended', () => {
    const objects = [
      object('Deployment', 'idle', { replicas: 0, ...templated('a') }),
      object('ReplicaSet', 'idle-1', { replicas: 0, ...templated('a') }, 'idle'),
      object('CronJob', 'report', { jobTemplate: { spec: templated('b') } }),
      object('Job', 'report-1', templated('b'), 'report'),
      object('Job', 'running', templated('c'), undefined, {
        status: { conditions: [{ type: 'Complete', status: 'False' }] },
      }),
      object('Job', 'done', templated('c'), undefined, {
        status: { conditions: [{ type: 'Complete', status: 'True' }] },
      }),
      object('Job', 'failed', templated('c'), undefined, {
        status: { conditions: [{ type: 'Failed', status: 'True' }] },
      }),
      object('Job', 'suspended', templated('c'), undefined, {
        status: { conditions: [{ type: 'Suspended', status: 'True' }] },
      }),
      object('Pod', 'succeeded', podOf('e'), undefined, { status: { phase: 'Succeeded' } }),
      object('ReplicaSet', 'own', { replicas: 0, ...templated('d') }),
      object('StatefulSet', 'operated', { replicas: 0, ...templated('d') }, 'custom'),
      object('ReplicaSet', 'rollout-1', { replicas: 0, ...templated('d') }, 'custom'),
      object('ReplicaSet', 'rollout-2', { replicas: 1, ...templated('d') }, 'custom'),
      object('Pod', 'static', podOf('e'), 'node'),
      object('Pod', 'evicted', podOf('e'), undefined, { status: { phase: 'Failed' } }),
      object('Pod', 'deleted', podOf('e'), undefined, { metadata: { deletionTimestamp: 'now' } }),
      object('DaemonSet', 'starling', templated('f')),
    ]
    const found = findWorkloads([...objects, ...objects], 'starling')
    assert.deepEqual(
      found.map((one) => `${titleOf(one)}${one.isStarling ? '*' : ''}`.replace('shop/', '')),
      [
        'cronjob/report',
        'daemonset/starling*',
        'deployment/idle',
        'job/running',
        'job/suspended',
        'pod/static',
        'replicaset/own',
        'replicaset/rollout-2',
        'statefulset/operated',
      ],
    )
  })

  const admitted = {
    containers: [{ image: 'app:2', imagePullPolicy: 'Always' }, { image: 'sidecar' }],
    nodeName: 'one',
  }
  const generation = { annotations: { 'deprecated.daemonset.template.generation': '2' } }
  for (const [kind, controllers, podFor] of [
    [
      'Deployment',
      [
        object('Deployment', 'app', templated('app:2')),
        ...['1', '2'].map((revision) => object('ReplicaSet', revision, templated(`app:${revision}`), 'app')),
      ],
      (revision: string) => object('Pod', 'pod', admitted, revision),
    ],
    [
      'StatefulSet',
      [object('StatefulSet', 'app', templated('app:2'), undefined, { status: { updateRevision: '2' } })],
      (revision: string) =>
        object('Pod', 'pod', admitted, 'app', {
          metadata: { labels: { 'controller-revision-hash': revision } },
        }),
    ],
    [
      'DaemonSet',
      [object('DaemonSet', 'app', templated('app:2'), undefined, { metadata: generation })],
      (revision: string) =>
        object('Pod', 'pod', admitted, 'app', {
          metadata: { labels: { 'pod-template-generation': revision } },
        }),
    ],
  ] as const)
    it(`take a ${kind}'s sidecars and pull policies from a pod of its current template`, () => {
      const [old, current] = ['1', '2'].map((revision) => only(...controllers, podFor(revision)))
      assert.deepEqual(old?.images, [{ image: 'app:2', pullPolicy: 'IfNotPresent' }])
      assert.deepEqual(current?.images, [
        { image: 'app:2', pullPolicy: 'Always' },
        { image: 'sidecar', pullPolicy: undefined },
      ])
      assert.deepEqual([old?.runsOn, current?.placement.nodeName], [['one'], ''])
    })

  it("take a pod's sidecars for a Job, but not for a ReplicaSet, whose pod may have an earlier template", () => {
    const imagesOf = (kind: string) =>
      only(object(kind, 'app', templated('app:2')), object('Pod', 'pod', admitted, 'app')).images.length
    assert.deepEqual(['Job', 'ReplicaSet'].map(imagesOf), [2, 1])
  })

  it('have the secrets of their service account only if a new pod would get them', () => {
    const account = { ...object('ServiceAccount', 'default', {}), imagePullSecrets: [{ name: 'shared' }] }
    const secretsOf = (workload: ListedObject) => only(account, workload).pullSecrets
    assert.deepEqual(secretsOf(object('Job', 'a', templated('a'))), ['shared'])
    assert.deepEqual(secretsOf(object('Job', 'a', templated('a', { imagePullSecrets: [{ name: 'own' }] }))), [
      'own',
    ])
    assert.deepEqual(secretsOf(object('Job', 'a', templated('a', { serviceAccountName: 'other' }))), [])
    assert.deepEqual(secretsOf(object('Pod', 'a', podOf('a'))), [])
  })
})

describe('the eligible nodes', () => {
  const nodes: ListedNode[] = [
    {
      metadata: { name: 'small', labels: { zone: 'a', cores: '2' } },
      spec: { taints: [{ key: 'spot', effect: 'PreferNoSchedule' }] },
    },
    {
      metadata: { name: 'large', labels: { zone: 'b', cores: '16' } },
      status: { allocatable: { 'a.test/gpu': '1' } },
    },
    { metadata: { name: 'tainted' }, spec: { taints: [{ key: 'team', value: 'db', effect: 'NoExecute' }] } },
    {
      metadata: { name: 'cordoned' },
      spec: { taints: [{ key: 'node.kubernetes.io/unschedulable', effect: 'NoSchedule' }] },
    },
  ]
  const affinity = (...nodeSelectorTerms: object[]) => ({
    affinity: { nodeAffinity: { requiredDuringSchedulingIgnoredDuringExecution: { nodeSelectorTerms } } },
  })
  const where = (key: string, operator: string, ...values: string[]) => ({
    matchExpressions: [{ key, operator, values }],
  })
  const namesFor = (...objects: ListedObject[]) =>
    nodes
      .filter(eligibilityOf(only(...objects)))
      .map(({ metadata }) => metadata.name)
      .join(' ')

  for (const [spec, expected] of [
    [{}, 'small large'],
    [{ nodeName: 'tainted' }, 'tainted'],
    [{ nodeSelector: { zone: 'b' } }, 'large'],
    [{ tolerations: [{ operator: 'Exists' }] }, 'small large tainted cordoned'],
    [{ tolerations: [{ key: 'team', value: 'db' }] }, 'small large tainted'],
    [
      {
        tolerations: [
          { key: 'team', value: 'web' },
          { key: 'team', value: 'db', effect: 'NoSchedule' },
        ],
      },
      'small large',
    ],
    [affinity(where('zone', 'In', 'a'), where('cores', 'Gt', '8')), 'small large'],
    [
      { tolerations: [{ key: 'team', operator: 'Equal', value: 'db', effect: 'NoExecute' }] },
      'small large tainted',
    ],
    [affinity(where('zone', 'NotIn', 'a')), 'large'],
    [affinity(where('cores', 'Gt', '8')), 'large'],
    [affinity(where('zone', 'Exists')), 'small large'],
    [affinity(where('gpu', 'DoesNotExist')), 'small large'],
    [affinity(where('cores', 'Lt', '8'), where('zone', 'Lt', '8')), 'small'],
    [affinity(where('constructor', 'Exists'), where('zone', 'DoesNotExist'), {}), ''],
    [affinity({ matchFields: [{ key: 'metadata.name', operator: 'In', values: ['large'] }] }), 'large'],
    [{ containers: [{ image: 'a', resources: { limits: { 'a.test/gpu': '1' } } }] }, 'large'],
  ] as const)
    it(`of ${JSON.stringify(spec)} are "${expected}"`, () => {
      assert.equal(namesFor(object('Deployment', 'app', templated('a', spec))), expected)
    })

  it('include a node without a pod network only for a DaemonSet in the host network', () => {
    const taints = [{ key: 'node.kubernetes.io/network-unavailable', effect: 'NoSchedule' }]
    const isEligible = (hostNetwork: boolean) =>
      eligibilityOf(only(object('DaemonSet', 'app', templated('a', { hostNetwork }))))({
        metadata: { name: 'new' },
        spec: { taints },
      })
    assert.deepEqual([true, false].map(isEligible), [true, false])
  })

  it('include a cordoned node for a DaemonSet, and for a pod that runs there', () => {
    assert.equal(namesFor(object('DaemonSet', 'app', templated('a'))), 'small large cordoned')
    const pod = object('Pod', 'pod', podOf('a', { nodeName: 'cordoned' }), 'app')
    assert.equal(namesFor(object('Job', 'app', templated('a')), pod), 'small large cordoned')
    const ended = { ...pod, status: { phase: 'Failed' } }
    assert.equal(namesFor(object('Job', 'app', templated('a')), ended), 'small large')
  })
})
