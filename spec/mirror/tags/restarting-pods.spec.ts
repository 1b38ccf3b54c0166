// Under a rate limit, a pull gets the cluster's build at once unless a pod with secrets may be making it.

import assert from 'node:assert/strict'
import { it } from 'node:test'
import { containerListingMs, pullingPods } from '../../../lib/mirror/access/rules/pulling-pods.ts'
import { createNode, name } from './kubelet-model.ts'

const main = { name: 'r.test/app:1', isAwaited: false, runsIn: 'main' }
const ended = { name: 'r.test/app:1', isAwaited: false }
const sidecar = { name: 'r.test/sidecar:1', isAwaited: false, runsIn: 'sidecar' }
const crashed = { name: 'r.test/other:1', isAwaited: true }
const containers = (...names: string[]) => names.map((name) => ({ uid: 'pod', name }))

function withPod(facts: object, running: ReturnType<typeof containers> | undefined, options = {}) {
  const node = createNode({ listsPods: true, isLimited: true, ...options })
  Object.assign(node.state, { running, others: [{ ...node.factsOf('pod', 'team', false), ...facts }] })
  return node
}

for (const [title, images, running] of [
  ['its container has stopped', [main, sidecar], containers('sidecar')],
  ['another container has started in its place', [main, crashed], containers('other')],
  ['only another pod runs a container of that name', [main], [{ uid: 'other', name: 'main' }]],
  ['the containers cannot be listed', [main], undefined],
  ['its init container may run again behind a sidecar', [sidecar, ended, crashed], containers('sidecar')],
  ['its init container may run again after all containers have stopped', [ended, sidecar], []],
] as const)
  it(`a pod tries all its secrets, alone and beside a failing pod, if ${title}`, async () => {
    for (const namespace of [undefined, 'anonymous', 'failing']) {
      const { state, attempt, factsOf } = withPod({ images }, running && [...running])
      if (namespace !== undefined) {
        const pods = state.others.splice(0, 1, factsOf('waiting', namespace, true))
        await attempt(false)
        state.nowMs += 10_000
        state.others.push(...pods)
      }
      assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
    }
  })

for (const [title, facts, running] of [
  ['runs the image', { images: [main, sidecar] }, containers('main', 'sidecar')],
  ['restarts a container of another image', { images: [main, sidecar, crashed] }, containers('main')],
  ['has run the image in an init container', { images: [ended, sidecar] }, containers('sidecar')],
  ['is terminating', { images: [main, sidecar], isTerminating: true }, containers('sidecar')],
] as const)
  it(`a pod that ${title} delays neither a waiting pod nor a client that repeats its pull`, async () => {
    const { state, attempt, factsOf } = withPod(facts, running)
    assert.equal(await attempt(false), 'cluster')
    state.others.push(factsOf('waiting', 'anonymous', false))
    assert.equal(await attempt(false), 'cluster')

    const refusing = withPod(facts, running, { isLimited: false, tryMs: 400 })
    while ((await refusing.attempt(false)) === undefined) assert.ok(refusing.state.nowMs < 15_000)
  })

it('a pod that refreshes a volume tries all its secrets, unless another pod waits', async () => {
  const images = [{ ...ended, isRefreshed: true }, sidecar]
  const { state, attempt, factsOf } = withPod({ images }, containers('sidecar'))
  assert.deepEqual([await attempt(false), await attempt(true)], [undefined, 'registry'])
  state.others.push(factsOf('waiting', 'anonymous', false))
  assert.equal(await attempt(false), 'cluster')
})

it("a retry after a back-off succeeds if a pod's status stays outdated", async () => {
  const { state, attempt } = withPod({ images: [main] }, [], { isLimited: false })
  assert.equal(await attempt(false), undefined)
  state.nowMs += 10_000
  assert.equal(await attempt(false), 'cluster')
})

it('a pod of other images has no part in a pull', () => {
  const { state } = withPod({ images: [sidecar, crashed] }, [])
  assert.deepEqual(pullingPods(state.others, name), { naming: [], waiting: [] })
})

it('the list of pods still counts if containerd hangs', async (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  const { state, attempt } = withPod(
    { images: [{ ...main, pullPolicy: 'IfNotPresent' }], pullSecrets: [] },
    [],
  )
  Object.assign(state, { running: new Promise(() => {}) })
  setImmediate(() => t.mock.timers.tick(containerListingMs))
  assert.equal(await attempt(false), 'cluster')
})
