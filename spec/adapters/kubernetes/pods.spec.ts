import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { type ApiClient, ResponseTooLargeError } from '../../../lib/adapters/kubernetes/api-client.ts'
import { podLister } from '../../../lib/adapters/kubernetes/pods.ts'
import { maxUnshared } from '../../../lib/base/system/shared-reads.ts'

const { signal } = new AbortController()

async function factsOf(fields: object, status = 200) {
  const spec = {
    containers: [{ name: 'app', image: 'app' }],
    volumes: [{}, { image: { reference: 'data' } }],
  }
  const text = JSON.stringify({ items: [{ metadata: { namespace: 'shop', uid: 'uid' }, spec, ...fields }] })
  const [facts] = await podLister(async () => ({ status, text }), 'node-1', signal)()
  return facts ?? assert.fail()
}

it("requests only this node's unfinished pods, with a consistent read, unless a report needs others", async () => {
  const requests: string[] = []
  const send = async (method: string, path: string) => {
    requests.push(`${method} ${decodeURIComponent(path)}`)
    return { status: 200, text: '{"items": []}' }
  }
  const list = podLister(send, 'node-1', signal)
  await list()
  await list({ namespace: 'shop', name: 'api' })
  await list(undefined, { node: 'node-2', mayBeStale: true })
  await list(undefined, { phase: 'pending' })
  await list(undefined, { phase: 'finished' })
  await list(undefined, { phase: 'any', mayBeStale: true })
  const unfinished = 'status.phase!=Succeeded,status.phase!=Failed&limit=250'
  assert.deepEqual(requests, [
    `GET /api/v1/pods?fieldSelector=spec.nodeName=node-1,${unfinished}`,
    'GET /api/v1/namespaces/shop/pods?fieldSelector=spec.nodeName=node-1,metadata.name=api&limit=250',
    `GET /api/v1/pods?fieldSelector=spec.nodeName=node-2,${unfinished}&resourceVersion=0`,
    'GET /api/v1/pods?fieldSelector=spec.nodeName=node-1,status.phase=Pending&limit=250',
    'GET /api/v1/pods?fieldSelector=spec.nodeName=node-1,status.phase!=Pending,status.phase!=Running&limit=250',
    'GET /api/v1/pods?fieldSelector=spec.nodeName=node-1&limit=250',
  ])
})

describe('a list of several pages', () => {
  /** @param maxPageSize a larger page exceeds the size of a response */
  function serve(count: number, { expiredAt = -1, maxPageSize = Infinity } = {}) {
    const send: ApiClient = async (_, path) => {
      const query = new URLSearchParams(path.split('?')[1])
      const from = Number(query.get('continue'))
      const to = query.has('resourceVersion') ? count : Math.min(count, from + Number(query.get('limit')))
      if (to - from > maxPageSize) throw new ResponseTooLargeError()
      const items = Array.from({ length: to - from }, (_, at) => ({ metadata: { uid: from + at }, spec: {} }))
      const text = JSON.stringify({ items, metadata: to < count ? { continue: String(to) } : {} })
      return { status: from === expiredAt ? 410 : 200, text, sizeBytes: items.length }
    }
    return podLister(send, 'node-1', signal)
  }

  it('has each pod once, and reports the size of all pages', async ({ mock }) => {
    const onResponse = mock.fn()
    const pods = await serve(600)(undefined, { onResponse })
    assert.deepEqual([pods.length, new Set(pods.map(({ uid }) => uid)).size], [600, 600])
    assert.deepEqual(onResponse.mock.calls[0]?.arguments, [600])
    assert.equal((await serve(600)(undefined, { phase: 'pending' })).length, 600)
  })

  it('fails if a later page fails, or if the pages do not end', async () => {
    await assert.rejects(serve(600, { expiredAt: 250 })(), /410/)
    await assert.rejects(serve(2001)(), /more than 2000/)
  })

  it('is read in smaller pages if its pods are large', async () => {
    for (const options of [{}, { mayBeStale: true } as const])
      assert.equal((await serve(110, { maxPageSize: 10 })(undefined, options)).length, 110)
  })

  it('ends after the first page if it includes finished pods', async () => {
    for (const phase of ['finished', 'any'] as const)
      assert.equal((await serve(1700)(undefined, { phase })).length, 250)
  })

  it('never ends early for a named pod, whose absence must be certain', async () => {
    assert.equal((await serve(251)({ namespace: 'shop', name: 'api' })).length, 251)
  })

  it('is not repeated after another failure', async ({ mock }) => {
    const send = mock.fn(async () => ({ status: 429, text: '' }))
    await assert.rejects(podLister(send, 'node-1', signal)())
    assert.equal(send.mock.callCount(), 1)
  })
})

it('a crowd shares its lists', async ({ mock }) => {
  const send = mock.fn(async () => ({ status: 200, text: '{"items": []}' }))
  const list = podLister(send, 'node-1', signal)
  await Promise.all(Array.from({ length: 100 }, () => list()))
  assert.equal(send.mock.callCount(), maxUnshared + 1)
})

it('rejects the body of an error response', () => assert.rejects(factsOf({}, 403)))

for (const [phase, state, isAwaited, isFinished] of [
  ['Pending', 'waiting', true, false],
  ['Pending', 'terminated', true, false],
  ['Pending', 'running', false, false],
  ['Running', 'waiting', true, false],
  ['Running', 'running', false, false],
  ['Succeeded', 'terminated', false, true],
  ['Failed', 'terminated', false, true],
] as const)
  it(`a ${state} container in the phase ${phase} ${isAwaited ? 'awaits' : 'does not await'} its image and volumes`, async () => {
    const containerStatuses = [
      { name: 'other', state: { running: {} } },
      { name: 'app', state: { [state]: {} } },
    ]
    const facts = await factsOf({ status: { phase, containerStatuses } })
    assert.deepEqual(facts.images, [
      { name: 'app', isAwaited, ...(state === 'running' && { runsIn: 'app' }) },
      { name: 'data', isAwaited },
    ])
    assert.deepEqual([facts.isFinished, facts.isTerminating], [isFinished, undefined])
  })

it("identifies a static pod by the kubelet's UID", async () => {
  const metadata = {
    namespace: 'shop',
    uid: 'mirror',
    annotations: { 'kubernetes.io/config.mirror': 'static' },
  }
  assert.equal((await factsOf({ metadata })).uid, 'static')
})

for (const [kind, own, podPolicy, exitCode, isAwaited] of [
  ['initContainers', 'Always', 'Never', 0, true],
  ['initContainers', undefined, 'Always', 0, false],
  ['containers', undefined, undefined, 0, true],
  ['containers', undefined, 'OnFailure', 1, true],
  ['containers', undefined, 'OnFailure', 0, false],
  ['containers', undefined, 'Never', 1, false],
  ['containers', 'Never', 'Always', 1, false],
  ['ephemeralContainers', undefined, 'Always', 1, false],
] as const)
  it(`one of the ${kind} with the policies ${own} and ${podPolicy} is ${isAwaited ? '' : 'not '}due after the exit code ${exitCode}`, async () => {
    const spec = { restartPolicy: podPolicy, [kind]: [{ name: 'app', image: 'app', restartPolicy: own }] }
    const status = {
      phase: 'Running',
      [kind.replace(/s$/, 'Statuses')]: [
        { name: 'main', state: { running: {} } },
        { name: 'app', state: { terminated: { exitCode } } },
      ],
    }
    assert.deepEqual((await factsOf({ spec, status })).images, [{ name: 'app', isAwaited }])
    const metadata = { deletionTimestamp: '2001-01-01T00:00:00Z' }
    const deleted = await factsOf({ metadata, spec, status })
    assert.deepEqual([deleted.images[0]?.isAwaited, deleted.isTerminating], [false, true])
  })

it('awaits the init containers of a pod whose containers have all stopped', async () => {
  const spec = { initContainers: [{ name: 'init', image: 'init' }] }
  const initContainerStatuses = [{ name: 'init', state: { terminated: { exitCode: 0 } } }]
  const facts = await factsOf({ spec, status: { phase: 'Running', initContainerStatuses } })
  assert.equal(facts.images[0]?.isAwaited, true)
})

it("reads only the kubelet's messages about pulls", async () => {
  const containerStatuses = [
    ...['ErrImagePull', 'ImagePullBackOff', 'InvalidImageName'].map((reason) => ({
      waiting: { reason, message: reason },
    })),
    { terminated: { reason: 'ErrImagePull', message: 'from the container' } },
  ].map((state) => ({ name: 'app', state }))
  assert.deepEqual((await factsOf({ status: { containerStatuses } })).pullErrors, [
    'ErrImagePull',
    'ImagePullBackOff',
  ])
})
