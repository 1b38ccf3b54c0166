import assert from 'node:assert/strict'
import { it } from 'node:test'
import { podReader, scaleReader } from '../../../lib/images/prefetch/pod-reader.ts'
import { podApi, podObject } from './pods.ts'

const { signal } = new AbortController()
const pod = podObject({ name: 'pod', images: ['app'], revision: 'abc', createdMs: 1000, kind: 'Deployment' })
const [owner] = pod.metadata.ownerReferences
const withMetadata = (metadata: object) => ({ ...pod, metadata: { ...pod.metadata, ...metadata } })
const read = async (object: Pick<typeof pod, 'metadata'> & Record<string, unknown>) =>
  (await podReader(podApi(() => [object]).send, 'node', signal)()).get('pod')

it('reads the images of init containers, containers and volumes that the kubelet may pull', async () => {
  const spec = {
    initContainers: [{ image: 'init', imagePullPolicy: 'Always' }],
    containers: [{ image: 'app' }, { image: 'local', imagePullPolicy: 'Never' }],
    volumes: [{}, { image: { reference: 'data' } }],
  }
  assert.deepEqual((await read({ ...pod, spec }))?.images, [
    { name: 'init', isAlwaysPulled: true },
    { name: 'app', isAlwaysPulled: false },
    { name: 'data', isAlwaysPulled: false },
  ])
})

it('finds no workload for a finished pod, or for one without a covered controller', async () => {
  const owned = (change: object) => withMetadata({ ownerReferences: [{ ...owner, ...change }] })
  assert.equal((await read(pod))?.workload, 'Deployment default/app')
  for (const other of [
    { ...pod, status: { phase: 'Failed' } },
    withMetadata({ ownerReferences: undefined }),
    withMetadata({ labels: undefined }),
    owned({ controller: false }),
    owned({ name: 'standalone' }),
    owned({ apiVersion: 'example.com/v1' }),
  ])
    assert.equal(await read(other), undefined)
})

it('fails if the API server refuses the request', () =>
  assert.rejects(podReader(async () => ({ status: 403, text: '' }), 'node', signal)(), /403/))

it('takes a Deployment for a single replica only if its scale shows that', async () => {
  const hasOne = (status: number, replicas?: number) =>
    scaleReader(async () => ({ status, text: JSON.stringify({ spec: { replicas } }) }), signal)(
      'default',
      'app',
    )
  assert.deepEqual(await Promise.all([hasOne(200, 1), hasOne(200, 2), hasOne(403)]), [true, false, false])
  await assert.rejects(hasOne(500))
})
