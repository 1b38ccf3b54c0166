import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { parseReference } from '../../../../lib/base/core/reference.ts'
import { type RepairFailure, repairFailures } from '../../../../lib/base/core/repair.ts'
import { nameLabel } from '../../../../lib/tools/cluster-installer/plan/objects.ts'
import { carrierPod, podEnd } from '../../../../lib/tools/cluster-installer/repair/plan/carrier-pod.ts'
import {
  carrierPodLabel,
  isSelected,
  type ListedPod,
  nameOf,
  podImages,
} from '../../../../lib/tools/cluster-installer/repair/plan/pod-images.ts'
import {
  type IncompleteImage,
  type RepairAttempt,
  RepairQueue,
  registryBytes,
} from '../../../../lib/tools/cluster-installer/repair/plan/queue.ts'
import { fakeDigest } from '../../../support/fake-cluster.ts'
import { fc } from '../../../support/fast-check.ts'
import { projectDir } from '../../../support/project.ts'

function pod(
  image: string,
  nodeName = 'a',
  namespace = 'shop',
  more: Partial<ListedPod['spec']> = {},
): ListedPod {
  return {
    metadata: { name: 'web', namespace, labels: { app: 'web' } },
    spec: { nodeName, containers: [{ name: 'app', image }], ...more },
    status: {
      phase: 'Running',
      containerStatuses: [{ name: 'app', imageID: `${image}@${fakeDigest(image)}` }],
    },
  }
}

/** @param places `NODE` or `NODE/NAMESPACE` */
function incomplete(name: string, layers: readonly string[], ...places: string[]): IncompleteImage {
  const [image] = podImages(places.map((place) => pod(name, ...place.split('/'))))
  const missing = layers.map(
    (seed) => ({ digest: fakeDigest(seed), sizeBytes: 10, source: 'registry' }) as const,
  )
  return { ...(image ?? assert.fail()), state: 'incomplete', build: name, layers: missing }
}

describe('the images of pods', () => {
  it('include init containers and mounted volumes, but nothing unpulled and no carrier', () => {
    const web = pod('web:1', 'a', 'shop', {
      initContainers: [
        { name: 'init', image: 'init:1', volumeMounts: [{ name: 'model' }, { name: 'empty' }] },
        { name: 'waiting', image: 'unpulled:1', volumeMounts: [{ name: 'awaited' }] },
      ],
      volumes: [
        ...['model', 'awaited', 'unmounted'].map((name) => ({ name, image: { reference: `${name}:1` } })),
        { name: 'empty' },
      ],
    })
    const initContainerStatuses = [
      { name: 'init', imageID: fakeDigest('init') },
      { name: 'waiting', imageID: '' },
    ]
    const carrier = { ...pod('carrier:1'), metadata: { name: 'c', labels: { [nameLabel]: carrierPodLabel } } }
    const images = podImages([{ ...web, status: { ...web.status, initContainerStatuses } }, carrier])
    assert.deepEqual(
      images.map(nameOf),
      ['init:1', 'model:1', 'web:1'].map((name) => `docker.io/library/${name}`),
    )
    assert.deepEqual(
      images.map(({ users }) => users[0]?.target.digest),
      [fakeDigest('init'), undefined, fakeDigest('web:1')],
    )
  })

  it('have one user for each node and credentials, the running ones first', () => {
    const ended = { ...pod('web:1'), status: { ...pod('web:1').status, phase: 'Succeeded' } }
    const [image] = podImages([ended, pod('web:1', 'b'), pod('web:1', 'b'), pod('web:1', 'b', 'bank')])
    assert.deepEqual(
      image?.users.map(({ node, pod }) => `${node}/${pod.metadata.namespace}`),
      ['b/shop', 'b/bank', 'a/shop'],
    )
  })

  it('are selected by repository, tag or digest', () => {
    const image = podImages([pod('web:1')])[0] ?? assert.fail()
    const names = [
      'web',
      'web:1',
      `web@${fakeDigest('web:1')}`,
      'web:2',
      `web@${fakeDigest('x')}`,
      'r.test/library/web:1',
    ]
    assert.deepEqual(
      names.filter((name) => isSelected(image, parseReference(name))),
      names.slice(0, 3),
    )
  })
})

describe('the temporary pod', () => {
  it("has the workload's credentials, and nothing else of it", () => {
    const credentials = { serviceAccountName: 'api', imagePullSecrets: [{ name: 'pull' }] }
    const user = podImages([pod('web:1', 'b', 'bank', credentials)])[0]?.users[0] ?? assert.fail()
    const manifest = carrierPod('temporary', fakeDigest('carrier'), user)
    assert.partialDeepStrictEqual(manifest, {
      metadata: { namespace: 'bank' },
      spec: {
        nodeName: 'b',
        automountServiceAccountToken: false,
        containers: [{ image: `docker.io/library/web@${fakeDigest('carrier')}` }],
        ...credentials,
      },
    })
    assert.doesNotMatch(JSON.stringify(manifest.metadata), /web/)
  })

  it('has the two different probes that admission policies commonly require', () => {
    const user = podImages([pod('web:1')])[0]?.users[0] ?? assert.fail()
    const [container] = carrierPod('temporary', fakeDigest('carrier'), user).spec.containers
    assert.ok(container?.livenessProbe.periodSeconds && container.readinessProbe.periodSeconds)
    assert.notDeepEqual(container.livenessProbe, container.readinessProbe)
  })

  it('ends with a failed pull, a rejection, its container or its deletion', () => {
    const withState = (state: object) => ({
      status: { containerStatuses: [{ name: 'carrier', image: '', ready: false, restartCount: 0, state }] },
    })
    assert.equal(podEnd(withState({ waiting: { reason: 'ContainerCreating' } })), undefined)
    assert.deepEqual(podEnd(withState({ waiting: { reason: 'ErrImagePull', message: 'x' } })), {
      pullError: 'x',
    })
    for (const ended of [
      undefined,
      { status: { phase: 'Failed', reason: 'OutOfpods' } },
      withState({ terminated: {} }),
    ])
      assert.partialDeepStrictEqual(podEnd(ended), { code: 'POD_FAILED' })
  })
})

describe('the order of repairs', () => {
  const failure = (code: RepairFailure['code']) => ({ code, detail: '' })
  const placeOf = ({ user }: RepairAttempt) => `${user.node}/${user.pod.metadata.namespace}`

  it('downloads each layer once, with one pod on each of at most four nodes', async () => {
    const images = fc.array(fc.tuple(fc.subarray(['x', 'y', 'z']), fc.constantFrom(...'abcdef')), {
      maxLength: 12,
    })
    await fc.assert(
      fc.property(
        images,
        fc.iterator(fc.nat(), { minLength: Number.POSITIVE_INFINITY }),
        (specs, choices) => {
          const all = specs.map(([bases, node], index) =>
            incomplete(`app${index}`, [...bases, `own ${index}`], node),
          )
          const queue = new RepairQueue(all)
          const running: { attempt: RepairAttempt; layers: IncompleteImage['layers'] }[] = []
          let bytes = 0
          for (let left = all.length; left > 0; left--) {
            for (let attempt = queue.take(); attempt !== undefined; attempt = queue.take()) {
              const restored = queue.restoredOf(attempt.image)
              running.push({
                attempt,
                layers: attempt.image.layers.filter(({ digest }) => !restored.includes(digest)),
              })
            }
            assert.ok(running.length <= 4)
            assert.equal(new Set(running.map(({ attempt }) => attempt.user.node)).size, running.length)
            const { attempt, layers } =
              running.splice((choices.next().value ?? assert.fail()) % running.length, 1)[0] ?? assert.fail()
            bytes += 10 * layers.length
            queue.finish(attempt, layers, undefined)
          }
          assert.equal(
            bytes,
            registryBytes(all).reduce((sum, one) => sum + one, 0),
          )
        },
      ),
    )
  })

  for (const [code, expected] of [
    ['REGISTRY_REFUSED', ['a/shop', 'a/bank']],
    ['NO_SPACE', ['a/shop', 'b/shop']],
    ['REGISTRY_DOWN', ['a/shop']],
  ] as const)
    it(`tries only the pods that could succeed after ${code}`, () => {
      const queue = new RepairQueue([incomplete('web', ['x'], 'a/shop', 'a/bank', 'b/shop')])
      const tried: string[] = []
      for (let attempt = queue.take(); attempt !== undefined; attempt = queue.take()) {
        tried.push(placeOf(attempt))
        queue.finish(attempt, [], failure(code))
      }
      assert.deepEqual([tried, queue.failures.map(placeOf)], [expected, ['a/shop']])
    })

  it('repeats a refused image once another has brought its layers', () => {
    const [refused, other] = [incomplete('refused', ['x'], 'a'), incomplete('other', ['x', 'y'], 'b')]
    const queue = new RepairQueue([refused, other])
    queue.finish(queue.take() ?? assert.fail(), [], failure('POD_REFUSED'))
    queue.finish(queue.take() ?? assert.fail(), other.layers, undefined)
    assert.deepEqual([queue.take()?.image, queue.failures], [refused, []])
  })
})

it('the guide explains every cause of a failure', () => {
  const guide = readFileSync(join(projectDir, 'docs/guides/repair.md'), 'utf8')
  assert.deepEqual(guide.match(/(?<=^\| `)[A-Z_]+/gm)?.sort(), repairFailures.toSorted())
})
