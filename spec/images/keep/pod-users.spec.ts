import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import type { ImageUse } from '../../../lib/base/core/kept-image.ts'
import { type ListPods, type PodFacts, userIdOf } from '../../../lib/base/core/pods.ts'
import { PodUsers } from '../../../lib/images/keep/pod-users.ts'
import { recordingLog } from '../../support/fake-cluster.ts'

const timing = { clock: { wallMs: () => 1, monotonicMs: () => 0 }, stepMs: () => 1000 }

const podOf = (namespace: string, name = 'r.test/app'): PodFacts => ({
  name: 'pod',
  pullErrors: [],
  namespace,
  uid: namespace,
  pullSecrets: [],
  isFinished: false,
  images: [{ name, isAwaited: false }],
})
const useBy = (namespace: string | undefined, image = 'build') => ({
  namespace: 'k8s.io',
  image,
  sinceMs: 1,
  lastUsedMs: 1,
  pod: namespace === undefined ? undefined : { namespace, name: 'app', uid: namespace },
})

it('attributes each use of one image to its own pod, and none to a container outside a pod', async () => {
  const pods = [podOf('shop'), podOf('bank')]
  const users = new PodUsers(async () => pods, recordingLog(), timing)
  const { uses, isComplete } = await users.identify(
    [undefined, 'gone', 'shop', 'bank'].map((one) => useBy(one)),
  )
  assert.deepEqual(
    uses.map(({ user }) => user?.id),
    [undefined, undefined, ...pods.map(userIdOf)],
  )
  assert.equal(isComplete, true)
})

it("does not attribute a running build to the repository of a pod's patched image", async () => {
  let pod = podOf('shop')
  const users = new PodUsers(async () => [pod], recordingLog(), timing)
  const repositoriesOf = async (image: string) =>
    (await users.identify([useBy('shop', image)])).uses[0]?.user?.repositories
  await repositoriesOf('build')
  pod = podOf('shop', 'r.test/patched')
  assert.deepEqual(await repositoriesOf('build'), ['r.test/app'])
  for (const restarted of ['next', 'build'])
    assert.deepEqual(await repositoriesOf(restarted), ['r.test/patched'])
})

describe("the time of a user's record", () => {
  function startUsers(readNamespace: () => Promise<{ createdMs: number }>) {
    const state = { wallMs: 5500, requests: 0, pods: [podOf('shop')] }
    const listPods = async () => {
      state.requests += 1
      return state.pods
    }
    const clock = { wallMs: () => state.wallMs, monotonicMs: () => 0 }
    const users = new PodUsers(listPods, recordingLog(), { clock, stepMs: () => 1000, readNamespace })
    async function timeAt(wallMs: number, fields = {}) {
      state.wallMs = wallMs
      const { uses, isComplete } = await users.identify([{ ...useBy('shop'), lastUsedMs: wallMs, ...fields }])
      assert.ok(isComplete)
      return uses[0]?.userMs
    }
    return { state, timeAt }
  }

  it('is exact if the namespace cannot be read', async () => {
    const { timeAt } = startUsers(() => Promise.reject(new Error('forbidden')))
    assert.equal(await timeAt(5500), 5500)
  })

  it("is not before the namespace's creation, although the node's clock is behind", async () => {
    const { timeAt } = startUsers(async () => ({ createdMs: 7000 }))
    assert.equal(await timeAt(5500), 7000)
  })

  it('costs one request in each step, and none once the pod is gone', async () => {
    const { state, timeAt } = startUsers(async () => ({ createdMs: 0 }))
    const times = [await timeAt(5500), await timeAt(6499), await timeAt(6500)]
    state.pods = []
    times.push(await timeAt(8000), await timeAt(20_000))
    assert.deepEqual([times, state.requests], [[5000, 5000, 6000, 6000, 6000], 3])
  })

  it('is that of its container if the pod has ended, which needs no further request', async () => {
    const { state, timeAt } = startUsers(async () => ({ createdMs: 0 }))
    const ended = { isEnded: true, lastUsedMs: 2500 }
    assert.deepEqual([await timeAt(5500, ended), await timeAt(9000, ended), state.requests], [2000, 2000, 1])
  })
})

describe('the requests of a node with many pods', () => {
  const stepMs = 3_600_000

  function startNode() {
    const node = { nowMs: 0, pods: [] as PodFacts[], uses: [] as ImageUse[], namespaceMs: 0, isUp: true }
    const requests: string[] = []
    const listPods: ListPods = async (only, { phase = 'unfinished', mayBeStale } = {}) => {
      requests.push(only?.name ?? phase)
      assert.ok(node.isUp && !mayBeStale)
      if (only)
        return node.pods.filter(({ namespace, name }) => namespace === only.namespace && name === only.name)
      return phase === 'any' ? node.pods.slice(0, 250) : node.pods.filter(({ isFinished }) => !isFinished)
    }
    const users = new PodUsers(listPods, recordingLog(), {
      clock: { wallMs: () => node.nowMs, monotonicMs: () => node.nowMs },
      stepMs: () => stepMs,
      async readNamespace() {
        requests.push('namespace')
        return { createdMs: node.namespaceMs }
      },
    })
    function add(count: number, prefix: string, fields: Partial<PodFacts> = {}) {
      for (let index = 0; index < count; index++) {
        const [name, createdAt] = [`${prefix}-${index}`, new Date(node.nowMs).toISOString()]
        const pod = { ...podOf(name), name, createdAt, ...fields }
        node.pods.push(pod)
        const times = { isEnded: pod.isFinished, lastUsedMs: pod.isFinished ? node.uses.length : Infinity }
        node.uses.push({ ...useBy(name), pod: { namespace: pod.namespace, name, uid: name }, ...times })
      }
    }
    async function report() {
      const { uses, isComplete } = await users.identify(node.uses)
      return {
        uses,
        isComplete,
        unknown: uses.filter(({ user }) => !user).length,
        requests: requests.splice(0),
      }
    }
    return { node, add, report }
  }

  it('are one at the start and one in each step, also if containerd lists no pod at first', async () => {
    const { node, add, report } = startNode()
    await report()
    add(110, 'web')
    assert.partialDeepStrictEqual(await report(), { isComplete: true, unknown: 0 })
    assert.deepEqual((await report()).requests, [])
    node.nowMs = stepMs
    node.pods.shift()
    const { requests, uses } = await report()
    assert.deepEqual([requests, uses[0]?.userMs, uses[1]?.userMs], [['unfinished', 'web-0'], 0, stepMs])
  })

  for (const [finished, expected] of [
    [0, ['unfinished']],
    [100, ['any']],
    [1700, ['any', 'unfinished']],
  ] as const)
    it(`are ${expected.length} at a start with ${finished} finished pods of one job`, async () => {
      const { add, report } = startNode()
      add(finished, 'job', { namespace: 'ci', isFinished: true })
      add(110, 'web')
      const { requests, isComplete, uses } = await report()
      assert.deepEqual([requests, isComplete], [expected, true])
      assert.ok(uses[0]?.user && uses.every(({ user, isEnded }) => user || isEnded))
    })

  it('are one a minute for other finished pods, newest first, and delay no new pod', async () => {
    const { node, add, report } = startNode()
    add(252, 'job', { isFinished: true })
    assert.partialDeepStrictEqual(await report(), { isComplete: false, unknown: 2, requests: ['any'] })
    add(1, 'new', { isFinished: true })
    assert.deepEqual((await report()).requests, ['new-0', 'namespace'])
    node.nowMs += 60_000
    assert.deepEqual([(await report()).requests, (await report()).requests], [['job-251', 'namespace'], []])
    node.nowMs += 60_000
    node.pods = []
    assert.partialDeepStrictEqual(await report(), { isComplete: true, unknown: 1 })
  })

  it('include a pod that was between two containers at the start', async () => {
    const { node, add, report } = startNode()
    add(251, 'job', { isFinished: true })
    await report()
    node.uses = node.uses.slice(-1).map((use) => ({ ...use, isEnded: false }))
    assert.equal((await report()).unknown, 0)
  })

  it('include no list for pods that have already finished, since it would lack them', async () => {
    const { add, report } = startNode()
    add(2, 'web')
    await report()
    add(9, 'job', { isFinished: true })
    const { unknown, requests } = await report()
    assert.deepEqual([unknown, requests.includes('unfinished')], [0, false])
  })

  it('repeat the start after a failure', async () => {
    const { node, add, report } = startNode()
    add(20, 'web')
    node.isUp = false
    assert.partialDeepStrictEqual(await report(), { isComplete: false, unknown: 20 })
    node.isUp = true
    assert.deepEqual((await report()).requests, ['unfinished'])
  })

  it('are one list and one for each namespace if many pods start later', async () => {
    const { node, add, report } = startNode()
    add(2, 'web')
    await report()
    node.nowMs = 5000
    add(30, 'new', { namespace: 'shop' })
    const { requests, uses } = await report()
    assert.deepEqual([requests, uses.at(-1)?.userMs], [['unfinished', 'namespace'], 0])
  })

  it("give no container the identity of a pod that only claims its pod's UID", async () => {
    const { node, add, report } = startNode()
    add(2, 'web')
    node.pods = node.pods.map((pod, index) => ({ ...pod, [index === 0 ? 'namespace' : 'name']: 'other' }))
    assert.equal((await report()).unknown, 2)
    node.nowMs = stepMs
    assert.deepEqual((await report()).requests, [])
  })

  it("date a record within the life of its pod's own namespace", async () => {
    const { node, add, report } = startNode()
    node.nowMs = 5000
    add(2, 'web')
    assert.equal((await report()).uses[0]?.userMs, 5000)
    add(1, 'late')
    node.namespaceMs = 6000
    assert.equal((await report()).uses[2]?.userMs, 5000)
  })

  it('do not advance the record of a pod that was gone, if another claims its name and UID', async () => {
    const { node, add, report } = startNode()
    add(20, 'web')
    await report()
    const gone = node.pods.splice(0, 1)
    node.nowMs = stepMs
    await report()
    node.pods.push(...gone)
    node.nowMs = 2 * stepMs
    assert.equal((await report()).uses[0]?.userMs, 0)
  })
})
